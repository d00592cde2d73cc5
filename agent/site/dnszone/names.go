package dnszone

import (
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

func plain(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) }
