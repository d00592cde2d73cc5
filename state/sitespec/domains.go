package sitespec

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
)

// PrivateDomains are reserved for private use: they are not in the public DNS, and no public CA signs their names.
var PrivateDomains = []string{"internal", "test", "localhost", "home.arpa"}

// Within reports whether a host is one of the domains, or below one.
func Within(host string, domains ...string) bool {
	return slices.ContainsFunc(domains, func(d string) bool { return host == d || strings.HasSuffix(host, "."+d) })
}

// IsPrivate reports whether a host is within PrivateDomains.
func IsPrivate(host string) bool { return Within(host, PrivateDomains...) }

// ParseCertificateDomain reads the name or wildcard for which tasks get a certificate.
func ParseCertificateDomain(text string) (string, error) {
	host, path, err := ParseRoute(text)
	_, notAddr := netip.ParseAddr(text)
	switch {
	case notAddr == nil:
		return "", errors.New("a certificate is for a domain, not for an IP address")
	case err != nil, path != "", !strings.Contains(strings.TrimPrefix(host, "*."), "."):
		return "", errors.New("write one domain, such as mail.example.org or *.example.org")
	}
	return host, nil
}
