package egress

import (
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// Entry is one destination of a list. It has a Name, a Subnet, or neither, which stands for Public.
type Entry struct {
	// Name is in lower case, without a final dot. "*.example.net" matches subdomains of any depth, but not example.net.
	Name string
	// Subnet has the full length for a single address.
	Subnet netip.Prefix
	// First and Last are a range of TCP and UDP ports. Both are zero for all ports.
	First, Last uint16
}

const maxName = 253

var (
	nameForm    = lazyregexp.New(`^(\*\.)?([a-z0-9_-]{1,63}\.)*[a-z0-9_-]{1,63}$`)
	numericForm = lazyregexp.New(`(^|\.)[0-9]+$`)
	// addressPattern matches an IPv4 address with wildcards.
	addressPattern = lazyregexp.New(`^[0-9][0-9.]*\*[*.]*$`)

	errForm = errors.New("write public, a name, an address or a subnet, with an optional port, such as " +
		"api.example.com:443 or 192.0.2.0/24")
)

// ParseEntry reads DESTINATION[:PORT[-PORT]]. An IPv6 address needs brackets before a port. The error does not repeat
// the text.
func ParseEntry(text string) (e Entry, err error) {
	if strings.Contains(text, "://") {
		return Entry{}, errors.New("write a name and a port instead of a URL, such as api.example.com:443")
	}
	host, ports, hasPorts := cutPorts(strings.ToLower(text))
	switch {
	case host == Public:
	case strings.ContainsAny(host, ":/") || numericForm.MatchString(host):
		e.Subnet, err = parseSubnet(host)
	default:
		e.Name, err = parseName(host)
	}
	if err == nil && hasPorts {
		e.First, e.Last, err = parsePorts(ports)
	}
	if err != nil {
		return Entry{}, err
	}
	return e, nil
}

// cutPorts also removes the brackets around an IPv6 address or subnet.
func cutPorts(text string) (host, ports string, found bool) {
	if inner, bracketed := strings.CutPrefix(text, "["); bracketed {
		if host, ports, found = strings.Cut(inner, "]:"); found {
			return host, ports, true
		}
		if host, closed := strings.CutSuffix(inner, "]"); closed {
			return host, "", false
		}
		return text, "", false
	}
	last := strings.LastIndexByte(text, ':')
	slash := strings.IndexByte(text, '/')
	followsSubnet := slash >= 0 && slash < last
	if followsSubnet || strings.Count(text, ":") == 1 {
		return text[:last], text[last+1:], true
	}
	return text, "", false
}

func parseSubnet(text string) (netip.Prefix, error) {
	subnet, err := netip.ParsePrefix(text)
	if addr, addrErr := netip.ParseAddr(text); addrErr == nil && addr.Zone() == "" {
		subnet, err = netip.PrefixFrom(addr, addr.BitLen()), nil
	}
	switch {
	case err != nil:
		return netip.Prefix{}, errForm
	case subnet.Addr().Is4In6():
		return netip.Prefix{}, fmt.Errorf("write the IPv4 address as %s", subnet.Addr().Unmap())
	case subnet != subnet.Masked():
		return netip.Prefix{}, fmt.Errorf("write %s for the subnet, or %s for the address alone", subnet.Masked(),
			subnet.Addr())
	}
	return subnet, nil
}

// parseName refuses a name without a dot, which is usually a service or a misspelt keyword.
func parseName(text string) (string, error) {
	name := strings.TrimSuffix(text, ".")
	switch {
	case name == None:
		return "", errors.New("write an empty list to allow nothing, as in x-egress: []")
	case addressPattern.MatchString(name):
		return "", errors.New("write a range of addresses as a subnet, such as 192.168.1.0/24")
	case strings.Contains(strings.TrimPrefix(name, "*."), "*"):
		return "", errors.New("a wildcard stands for the subdomains of a name, as in *.example.net; " +
			"write public for the whole internet")
	case strings.ContainsFunc(name, func(r rune) bool { return r > '~' }):
		return "", errors.New("write an international name in its ASCII form, which starts with xn--")
	case len(name) > maxName || !nameForm.MatchString(name) || numericForm.MatchString(name):
		return "", errForm
	case !strings.Contains(name, "."):
		return "", errors.New("write public, an address, or a full name such as db.example.com; " +
			"the services in the same networks need no entry")
	}
	return name, nil
}

func parsePorts(text string) (first, last uint16, _ error) {
	from, to, isRange := strings.Cut(text, "-")
	if !isRange {
		to = from
	}
	low, lowErr := strconv.ParseUint(from, 10, 16)
	high, highErr := strconv.ParseUint(to, 10, 16)
	if errors.Join(lowErr, highErr) != nil || low == 0 || low > high {
		return 0, 0, errors.New("write a port from 1 to 65535 or a range such as 8000-8100, which applies to both " +
			"TCP and UDP")
	}
	return uint16(low), uint16(high), nil
}

// String returns the entry's canonical form.
func (e Entry) String() string {
	host := e.Name
	switch {
	case e.isPublic():
		host = Public
	case e.Subnet.IsSingleIP():
		host = e.Subnet.Addr().String()
	case e.Subnet.IsValid():
		host = e.Subnet.String()
	}
	if e.First == 0 {
		return host
	}
	if e.Subnet.Addr().Is6() {
		host = "[" + host + "]"
	}
	if e.First == e.Last {
		return fmt.Sprintf("%s:%d", host, e.First)
	}
	return fmt.Sprintf("%s:%d-%d", host, e.First, e.Last)
}

func (e Entry) isPublic() bool { return e.Name == "" && !e.Subnet.IsValid() }

func (e Entry) hasPort(port uint16) bool {
	return e.First == 0 || port == 0 || (e.First <= port && port <= e.Last)
}

// hasName reports whether the entry matches a name without a final dot, in any case.
func (e Entry) hasName(name string) bool {
	suffix, isWildcard := strings.CutPrefix(e.Name, "*")
	if !isWildcard {
		return e.Name != "" && len(name) == len(e.Name) && strings.EqualFold(name, e.Name)
	}
	start := len(name) - len(suffix)
	// In a name's text form, a dot after a backslash is part of a label.
	return start > 0 && strings.EqualFold(name[start:], suffix) && !strings.Contains(name, `\`)
}
