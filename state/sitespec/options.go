package sitespec

import (
	"errors"
	"fmt"
	"net/netip"
	"net/textproto"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/internal/spelling"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	// maxOptionValue limits a value in bytes, and maxOptionValues how often a site has an option.
	maxOptionValue  = 8 << 10
	maxOptionValues = 256
)

// Lines is a list of texts without line breaks. It is a string, so that sites can be compared.
type Lines string

// List returns the texts.
func (l Lines) List() []string {
	if l == "" {
		return nil
	}
	return strings.Split(string(l), "\n")
}

// siteOption is an option of a site.
type siteOption struct {
	// form stands for the value in messages. A flag has none.
	name, form string
	// field returns a *bool, *string, *int, *time.Duration or *Lines, or an *int64 for a size.
	field func(*Site) any
	// parse checks a value, and returns it as it is stored.
	parse func(string) (string, error)
}

// siteOptions are in the order in which they are written. A new one needs a row in package feature.
var siteOptions = []siteOption{
	{"http", "", func(s *Site) any { return &s.HTTP }, nil},
	{"strip", "", func(s *Site) any { return &s.Strip }, nil},
	{"h2c", "", func(s *Site) any { return &s.H2C }, nil},
	{"log", "", func(s *Site) any { return &s.Log }, nil},
	{"redirect", "HOST", func(s *Site) any { return &s.Redirect }, ParseHost},
	{"auth", "SECRET", func(s *Site) any { return &s.Auth }, parseSecretName},
	{"cert", "SECRET", func(s *Site) any { return &s.Cert }, parseSecretName},
	{"key", "SECRET", func(s *Site) any { return &s.Key }, parseSecretName},
	{"standby", "", func(s *Site) any { return &s.Standby }, nil},
	{"tls", "", func(s *Site) any { return &s.TLS }, nil},
	{"sticky", "", func(s *Site) any { return &s.Sticky }, nil},
	{"timeout", "DURATION", func(s *Site) any { return &s.Timeout }, parseTimeout},
	{"compress", "", func(s *Site) any { return &s.Compress }, nil},
	{"hsts", "", func(s *Site) any { return &s.HSTS }, nil},
	{"header", "NAME:VALUE", func(s *Site) any { return &s.Headers }, parseHeader},
	{"request-header", "NAME:VALUE", func(s *Site) any { return &s.RequestHeaders }, parseHeader},
	{"allow", "SUBNET", func(s *Site) any { return &s.Allow }, parseAllowed},
	{"auth-url", "URL", func(s *Site) any { return &s.AuthURL }, parseAuthURL},
	{"auth-header", "NAME", func(s *Site) any { return &s.AuthHeaders }, parseAuthHeader},
	{"default", "", func(s *Site) any { return &s.Default }, nil},
	{"dns", "", func(s *Site) any { return &s.DNS }, nil},
	{"status", "CODE", func(s *Site) any { return &s.Status }, parseStatus},
	{"max-body", "SIZE", func(s *Site) any { return &s.MaxBody }, parseSize},
	{"rate", "N/m", func(s *Site) any { return &s.Rate }, parseRate},
	{"public", "", func(s *Site) any { return &s.Public }, nil},
	{"passive", "", func(s *Site) any { return &s.Passive }, nil},
}

// OptionNames returns the names of all options, in the order in which they are written.
func OptionNames() (names []string) {
	for _, o := range siteOptions {
		names = append(names, o.name)
	}
	return names
}

// listOptions also take several values at once, separated by commas.
var listOptions = []string{"allow", "auth-header"}

// values returns a text for each time that a site has the option.
func (o siteOption) values(s *Site) []string {
	switch field := o.field(s).(type) {
	case *bool:
		if *field {
			return []string{""}
		}
	case *string:
		return Lines(*field).List()
	case *int:
		if *field != 0 {
			return []string{strconv.Itoa(*field)}
		}
	case *int64:
		if *field != 0 {
			return []string{formatSize(*field)}
		}
	case *time.Duration:
		if *field != 0 {
			return []string{field.String()}
		}
	case *Lines:
		return field.List()
	}
	return nil
}

// Options returns the names of the options that the site has, in the order of String.
func (s Site) Options() (names []string) {
	for _, o := range siteOptions {
		if o.values(&s) != nil {
			names = append(names, o.name)
		}
	}
	return names
}

// Inherit returns the options of an earlier site, was, that s lacks. both is s with those options added, except for
// those that would contradict it.
func (s Site) Inherit(was Site) (lacks []string, both Site) {
	both = s
	for _, o := range siteOptions {
		for _, value := range o.values(&was) {
			if o.overrides(&s, value) {
				continue
			}
			lacks = append(lacks, strings.TrimSuffix(o.name+"="+quoteIfNeeded(value), "="))
			next := both
			err := next.SetOption(o.name, value, o.form != "")
			if err == nil && next.Check() == nil {
				both = next
			}
		}
	}
	return lacks, both
}

// overrides reports whether a site already has this value of the option, or another value that replaces it.
func (o siteOption) overrides(s *Site, value string) bool {
	own := o.values(s)
	if _, repeats := o.field(s).(*Lines); !repeats {
		return len(own) > 0
	}
	if o.form != "NAME:VALUE" {
		return slices.Contains(own, value)
	}
	header, _, _ := strings.Cut(value, ":")
	return slices.ContainsFunc(own, func(line string) bool {
		return line == value || strings.HasPrefix(line, header+":")
	})
}

// SetOption gives the site an option. One that may be repeated gets another value.
func (s *Site) SetOption(name, value string, hasValue bool) error {
	i := slices.IndexFunc(siteOptions, func(o siteOption) bool { return o.name == name })
	if i < 0 {
		names := OptionNames()
		if hint := spelling.DidYouMean("", name, names); hint != "" {
			return fmt.Errorf("unknown option %q%s", name, hint)
		}
		return fmt.Errorf("unknown option %q: there are %s", reason.Clip(name, 64), strings.Join(names, ", "))
	}
	o := siteOptions[i]
	had := o.values(s)
	_, repeats := o.field(s).(*Lines)
	switch {
	case name == "hsts" && hasValue:
		return errors.New("option hsts takes no value: write header=Strict-Transport-Security:max-age=SECONDS")
	case o.form == "" && hasValue:
		return fmt.Errorf("option %s takes no value", name)
	case o.form == "":
		*o.field(s).(*bool) = true
		return nil
	case value == "":
		return fmt.Errorf("option %s needs a value: %[1]s=%s", name, o.form)
	case had != nil && !repeats:
		return fmt.Errorf("option %s is there twice", name)
	case len(value) > maxOptionValue || len(had) == maxOptionValues:
		return fmt.Errorf("option %s can have %d values of %d bytes", name, maxOptionValues, maxOptionValue)
	case !utf8.ValidString(value) || strings.ContainsFunc(value, unicode.IsControl):
		return fmt.Errorf("option %s: a value must be one line of text, without control characters", name)
	case slices.Contains(listOptions, name) && strings.Contains(value, ","):
		for one := range strings.SplitSeq(value, ",") {
			if err := s.SetOption(name, strings.TrimSpace(one), true); err != nil {
				return err
			}
		}
		return nil
	}
	value, err := o.parse(value)
	if err != nil {
		return fmt.Errorf("option %s: %w", name, err)
	}
	switch field := o.field(s).(type) {
	case *string:
		*field = value
	case *int:
		*field, _ = strconv.Atoi(value)
	case *int64:
		*field, _ = strconv.ParseInt(value, 10, 64)
	case *time.Duration:
		*field, _ = time.ParseDuration(value)
	case *Lines:
		if !slices.Contains(had, value) {
			*field = Lines(strings.Join(append(had, value), "\n"))
		}
	}
	return nil
}

func quoteIfNeeded(value string) string {
	if strings.ContainsAny(value, `,"`) || strings.ContainsFunc(value, unicode.IsSpace) {
		return strconv.Quote(value)
	}
	return value
}

// IsSecretName reports whether a text can name a secret.
func IsSecretName(text string) bool { return secretName.MatchString(text) }

func parseSecretName(text string) (string, error) {
	if !IsSecretName(text) {
		return "", errors.New("it needs a name of a secret")
	}
	return text, nil
}

func parseTimeout(text string) (string, error) {
	if d, err := time.ParseDuration(text); err != nil || d < time.Millisecond {
		return "", errors.New("write a time with its unit, such as 30s or 5m")
	}
	return text, nil
}

var (
	headerName = lazyregexp.New("^[A-Za-z0-9!#$%&'*+.^_`|~-]+$")
	hostHeader = lazyregexp.New(`^[][A-Za-z0-9._:-]+$`)
)

// framingHeaders belong to one connection, or say how a message is to be read.
var framingHeaders = []string{
	"Connection", "Content-Encoding", "Content-Length", "Expect", "Keep-Alive", "Proxy-Connection", "Te", "Trailer",
	"Transfer-Encoding", "Upgrade",
}

func parseHeaderName(text string) (string, error) {
	name := textproto.CanonicalMIMEHeaderKey(text)
	switch {
	case !headerName.MatchString(name):
		return "", fmt.Errorf("%q is no name of a header", reason.Clip(text, 64))
	case slices.Contains(framingHeaders, textproto.CanonicalMIMEHeaderKey(strings.ReplaceAll(name, "_", "-"))):
		return "", fmt.Errorf("%s belongs to HTTP itself, and cannot be set", name)
	}
	return name, nil
}

func parseHeader(text string) (string, error) {
	name, value, ok := strings.Cut(text, ":")
	if !ok {
		return "", errors.New("write NAME:VALUE, or NAME: to remove the header")
	}
	name, err := parseHeaderName(name)
	value = strings.TrimSpace(value)
	if name == "Host" && !hostHeader.MatchString(value) {
		return "", errors.New("the header Host needs a host name, which may have a port")
	}
	return name + ":" + value, err
}

func parseAuthHeader(text string) (string, error) {
	if strings.EqualFold(text, "Host") {
		return "", errors.New("an authentication service cannot set Host")
	}
	return parseHeaderName(text)
}

// ParseSubnet reads a subnet, or an address as the subnet that has only it.
func ParseSubnet(text string) (netip.Prefix, error) {
	if a, err := netip.ParseAddr(text); err == nil {
		return a.Unmap().Prefix(a.Unmap().BitLen())
	}
	p, err := netip.ParsePrefix(text)
	return p.Masked(), err
}

func parseAllowed(text string) (string, error) {
	p, err := ParseSubnet(text)
	if err != nil || p.Addr().Is4In6() {
		return "", fmt.Errorf("%q is neither an IP address nor a subnet such as 10.0.0.0/8", reason.Clip(text, 64))
	}
	if written, err := netip.ParsePrefix(text); err == nil && written != p {
		return "", fmt.Errorf("%s is ambiguous: write %s for one address, or %s for the whole subnet", text,
			written.Addr(), p)
	}
	return p.String(), nil
}

func parseAuthURL(text string) (string, error) {
	if !strings.Contains(text, "://") {
		return "", errors.New("write a URL that begins with http://, as in http://SERVICE:PORT/PATH")
	}
	if u, err := url.Parse(text); err != nil || !isWebURL(u) || strings.Contains(text, " ") {
		return "", errors.New("write a URL without a password or a space, such as https://auth.example.org/verify")
	}
	return text, nil
}

// isWebURL reports whether a URL is for HTTP or HTTPS, and has a host and no login.
func isWebURL(u *url.URL) bool {
	isHTTP := u.Scheme == "http" || u.Scheme == "https"
	return isHTTP && u.Hostname() != "" && u.User == nil
}

// Check refuses options that contradict each other, or would have no effect.
func (s Site) Check() error {
	if err := s.checkStatus(); err != nil {
		return err
	}
	if err := s.checkRedirect(); err != nil {
		return err
	}
	_, err := netip.ParseAddr(strings.TrimPrefix(s.Host, "*."))
	isAddress := err == nil
	switch {
	case s.Redirect == "" && s.Status == 0 && s.Port == 0:
		return fmt.Errorf("add the port on which the tasks listen, as in %s:8080", s.Route())
	case s.Redirect == s.Host:
		return errors.New("it would redirect to itself")
	case s.Strip && s.Path == "":
		return errors.New("strip needs a path to take off")
	case s.Passive && s.Path == "":
		return fmt.Errorf("with passive, no visitor would wake the stack: give it to a second site for the path that "+
			"your monitor requests, as in %s/health:%d,passive", s.Host, s.Port)
	case s.Key != "" && s.Cert == "":
		return errors.New("key needs cert=SECRET, too")
	case s.HTTP && s.Cert != "":
		return errors.New("a site with the option http has no certificate")
	case s.HTTP && s.HSTS:
		return errors.New("hsts needs HTTPS: leave out the option http")
	case s.H2C && s.TLS:
		return errors.New("h2c is HTTP/2 without TLS: with tls, gRPC gets HTTP/2 by itself")
	case s.AuthHeaders != "" && s.AuthURL == "":
		return errors.New("auth-header needs auth-url=URL, too")
	case isAddress && (s.Wildcard() || s.DNS):
		return errors.New("a wildcard and the option dns need a host name, not an address")
	case isAddress && !s.HTTP:
		return errors.New("HTTPS needs a host name: add the option http for an address")
	}
	return nil
}

// checkRedirect refuses what contradicts the option redirect.
func (s Site) checkRedirect() error {
	if s.Redirect == "" {
		return nil
	}
	switch {
	case s.Port != 0, s.H2C, s.Auth != "":
		return errors.New("a redirect reaches no task: leave out the port, h2c and auth")
	case s.TLS, s.Sticky, s.Timeout != 0, s.Compress, s.RequestHeaders != "", s.AuthURL != "":
		return errors.New("a redirect reaches no task: leave out tls, sticky, timeout, compress, request-header and " +
			"auth-url")
	case s.MaxBody != 0:
		return errors.New("a redirect reads no body: leave out max-body")
	case s.Rate != "":
		return errors.New("a redirect reaches no task: leave out rate")
	case s.Passive:
		return errors.New("a redirect never wakes a stack: leave out passive")
	}
	return nil
}
