package firewall

import (
	"slices"
	"strings"
)

// SetSearch replaces Task.Search.
func (f *Filter) SetSearch(domains []string) {
	var suffixes []string
	for _, domain := range domains {
		suffixes = append(suffixes, "."+canonical(domain))
	}
	f.search.Store(&suffixes)
}

// AdmitQuery reports whether the task may look up a name outside the swarm, and records a refusal. The name is in lower
// case, and has no final dot.
func (f *Filter) AdmitQuery(name string) bool {
	if f.List().Resolves(name) {
		return true
	}
	cannotBeListed := !strings.Contains(name, ".") && len(*f.search.Load()) == 0
	if cannotBeListed || isIncidental(name) || f.isFromSearch(name) {
		return false
	}
	// With a high ndots, a resolver tries the search domains first.
	f.firewall.refusals.forget(f.service, func(r refusal) bool {
		return r.Protocol == protocolDNS && slices.Contains(f.shortForms(r.Host), name)
	})
	f.firewall.refusals.add(f.service, refusal{Host: name, Protocol: protocolDNS})
	return false
}

// isIncidental reports whether programs ask for a name by themselves, and work without an answer. That is so for
// reverse look-ups, and for the SRV records that apt tries before each mirror.
func isIncidental(name string) bool {
	isReverse := strings.HasSuffix(name, ".in-addr.arpa") || strings.HasSuffix(name, ".ip6.arpa")
	isMirror := strings.HasPrefix(name, "_http._tcp.") || strings.HasPrefix(name, "_https._tcp.")
	return isReverse || isMirror || name == "" || name == "localhost"
}

// isFromSearch reports whether the task's resolver has made a name by appending a search domain to another. A name that
// merely ends in a search domain is meant.
func (f *Filter) isFromSearch(name string) bool {
	return slices.ContainsFunc(f.shortForms(name), func(short string) bool {
		return f.List().Resolves(short) || isIncidental(short) || f.firewall.refusals.hasQuery(f.service, short)
	})
}

// forgetShortForm drops the refusal of a name that the resolver has then found in a search domain.
func (f *Filter) forgetShortForm(found string) {
	if short := f.shortForms(found); len(short) > 0 {
		f.firewall.refusals.forget(f.service, func(r refusal) bool {
			return r.Protocol == protocolDNS && slices.Contains(short, r.Host)
		})
	}
}

// shortForms returns a name without each of the search domains in which it ends.
func (f *Filter) shortForms(name string) (forms []string) {
	for _, domain := range *f.search.Load() {
		if short, ok := strings.CutSuffix(name, domain); ok {
			forms = append(forms, short)
		}
	}
	return forms
}
