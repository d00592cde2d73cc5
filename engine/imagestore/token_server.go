package imagestore

import (
	"context"
	"encoding/hex"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// A registry may name a token server at a private address only if it has a private address itself, as a company's
// GitLab or Harbor has. The library that logs in refuses all such token servers, and has no option for that. So wire
// shows it an alias instead: the address in hexadecimal, followed by aliasSuffix.
const aliasSuffix = ".token-server.invalid"

// realmParameter matches the URL of the token server in a challenge.
var realmParameter = lazyregexp.New(`(?i)\brealm="([^"]*)"`)

// aliasTokenServer replaces the private address of an allowed token server in a response's challenges.
func (t wire) aliasTokenServer(ctx context.Context, header http.Header) {
	challenges := header["Www-Authenticate"]
	for i, challenge := range challenges {
		match := realmParameter.FindStringSubmatch(challenge)
		if match == nil {
			continue
		}
		realm, err := url.Parse(match[1])
		if err != nil || realm.Host == t.host {
			continue
		}
		addr, err := netip.ParseAddr(realm.Hostname())
		if err != nil || !t.allowsPrivate(ctx, addr) {
			continue
		}

		setHostname(realm, hex.EncodeToString(addr.AsSlice())+aliasSuffix)
		challenges[i] = strings.Replace(challenge, match[0], `realm="`+realm.String()+`"`, 1)
	}
}

// withoutAlias returns a request for an alias with the real address, and any other request unchanged.
func (t wire) withoutAlias(r *http.Request) (*http.Request, error) {
	digits, isAlias := strings.CutSuffix(r.URL.Hostname(), aliasSuffix)
	if !isAlias {
		return r, nil
	}

	// The registry may have written the alias itself.
	raw, err := hex.DecodeString(digits)
	addr, _ := netip.AddrFromSlice(raw)
	if err != nil || !t.allowsPrivate(r.Context(), addr) {
		return nil, fmt.Errorf("the registry %s may not name the server %s", t.host, r.URL.Host)
	}

	r = r.Clone(r.Context())
	setHostname(r.URL, addr.String())
	r.Host = r.URL.Host
	return r, nil
}

// allowsPrivate reports whether an address is private, and the registry has a private address too.
func (t wire) allowsPrivate(ctx context.Context, addr netip.Addr) bool {
	return isPrivate(addr) && slices.ContainsFunc(addressesOf(ctx, t.host), isPrivate)
}

func isPrivate(addr netip.Addr) bool { return addr.IsPrivate() || addr.IsLoopback() }

// setHostname changes a URL's host, and keeps its port.
func setHostname(u *url.URL, name string) {
	u.Host = strings.TrimSuffix(net.JoinHostPort(name, u.Port()), ":")
}
