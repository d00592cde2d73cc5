package cert

import (
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// coverPatience is how long hosts wait for the retry of their wildcard's first failed attempt.
const coverPatience = time.Minute

// wildcardOf returns the wildcard whose certificate a host may use, or "". Private names use none: sharing saves orders
// at a CA with rate limits, and the swarm's own CA has no limits.
func wildcardOf(v state.View, host string) string {
	first, rest, ok := strings.Cut(host, ".")
	if !ok || first == "*" {
		return ""
	}
	if sitespec.IsPrivate(host) {
		return ""
	}
	return "*." + rest
}

// isTrusted reports whether c, which may be nil, is valid and from an ACME server. Other hosts never rely on a
// certificate from a secret: only its owner knows which clients accept it, and for how long it is renewed.
func isTrusted(c *state.Certificate, now time.Time) bool {
	if c == nil {
		return false
	}
	return c.Ordered() && c.Secrets == "" && now.Before(c.NotAfter)
}

// addWildcardsInUse adds the wildcards without a site whose certificates other hosts still depend on. These are served
// and renewed as before: their hosts would otherwise be without a certificate, and then order all at once.
func addWildcardsInUse(v state.View, hosts map[string]sitespec.Site, now time.Time) {
	for host, site := range hosts {
		wildcard, own := wildcardOf(v, host), v.Certificate(host)
		hasOwn := own != nil && own.Chain != nil
		if wildcard == "" || site.Cert != "" || hasOwn {
			continue
		}
		if _, ok := hosts[wildcard]; !ok && isTrusted(v.Certificate(wildcard), now) {
			hosts[wildcard] = sitespec.Site{Host: wildcard}
		}
	}
}

// covered reports whether the host needs no order, because the swarm has its wildcard's certificate or is about to
// obtain it. If the wildcard's renewal keeps failing, the host orders its own certificate halfway between the
// wildcard's renewal time and its expiry.
func (s step) covered(c *state.Certificate) bool {
	fromCA := s.wildcard.Host != "" && s.wildcard.Cert == "" && s.settings.dns != ""
	underWay := c.Order != nil && c.Failure == nil
	if !fromCA || c.ForTasks || underWay || isFresh(c, s.settings, s.now) {
		return false
	}
	w := s.view.Certificate(s.wildcard.Host)
	if w == nil || !keepsFailing(w.Failure, s.now) {
		return true
	}
	halfway := w.RenewAt.Add(w.NotAfter.Sub(w.RenewAt) / 2)
	return w.Source == s.settings.Directory && s.now.Before(halfway)
}

// keepsFailing reports whether f, which may be nil, is a lasting failure. Only a first failure that is retried within
// coverPatience is not.
func keepsFailing(f *state.Failure, now time.Time) bool {
	if f == nil {
		return false
	}
	retriesSoon := !f.RetryAt.IsZero() && f.RetryAt.Sub(now) <= coverPatience
	return f.Refusals+f.Outages > 1 || !retriesSoon
}

// fromWildcard removes a covered host's own certificate, order and failure, once the wildcard's certificate exists.
// Nodes then serve the wildcard's certificate.
func (s step) fromWildcard(c *state.Certificate) decision {
	switch {
	case c.Modified == 0, !isTrusted(s.view.Certificate(s.wildcard.Host), s.now):
		return decision{}
	case c.Record == nil:
		return decision{op: &state.Op{Action: state.Delete, Object: c, Expected: c.Modified}}
	case c.Chain != nil || c.Order != nil || c.Failure != nil:
		return write(&state.Certificate{Host: c.Host, Header: c.Header, Record: c.Record})
	}
	return decision{at: c.Record.RetryAt}
}

// Of returns the certificate to show for a host with HTTPS, or nil. If the host uses a wildcard's certificate, Host
// names that wildcard. A host that still waits for its first own certificate is shown with its own failure, and with
// the issuer and expiry of the wildcard's certificate, which nodes serve meanwhile.
func Of(v state.View, host string, now time.Time) *state.Certificate {
	own, wildcard := v.Certificate(host), wildcardOf(v, host)
	if wildcard == "" {
		return own
	}
	w := v.Certificate(wildcard)
	if own == nil {
		if w != nil && w.Secrets == "" && w.Unused.IsZero() {
			return w
		}
		return nil
	}
	awaitsFirst := own.Chain == nil && own.Secrets == ""
	if awaitsFirst && isTrusted(w, now) {
		c := *own
		c.Source, c.Issuer, c.NotAfter = w.Source, w.Issuer, w.NotAfter
		return &c
	}
	return own
}
