package webcert

import (
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/raft/state"
)

// step decides what comes next for one host. It does no IO.
type step struct {
	view     state.View
	settings settings
	now      time.Time
	host     string
	site     state.Site // the zero value if the host has none any more
}

// decision has at most one field set.
type decision struct {
	op  *state.Op // store this
	ask bool      // talk to the CA
	at  time.Time // decide again then
	err error
}

func write(o state.Object) decision {
	if o.Head().Modified == 0 {
		return decision{op: &state.Op{Action: state.Create, Object: o}}
	}
	return decision{op: &state.Op{Action: state.Update, Object: o, Expected: o.Head().Modified}}
}

func (s step) decide() decision {
	c := state.Certificate{Host: s.host} // a shallow copy: fields are replaced, never changed
	if old := s.view.Certificate(s.host); old != nil {
		c = *old
	}
	switch {
	case s.site.Host == "":
		return s.retire(&c)
	case !c.Unused.IsZero():
		c.Unused = time.Time{}
		return write(&c)
	case s.site.Cert != "":
		return s.fromSecrets(&c)
	case within(s.host, privateDomains):
		return s.fromSwarm(&c)
	}
	return s.fromCA(&c)
}

// retire removes the certificate of a host without a site: at once, unless it has cost an order.
func (s step) retire(c *state.Certificate) decision {
	switch {
	case !c.Ordered(), s.now.After(c.NotAfter), !c.Unused.IsZero() && s.now.Sub(c.Unused) > keepUnused:
		return decision{op: &state.Op{Action: state.Delete, Object: c, Expected: c.Modified}}
	case c.Unused.IsZero():
		c.Unused = s.now
		return write(c)
	}
	return decision{}
}

// fromSecrets follows the secrets of the site. If their content is of no use, the certificate before stays.
func (s step) fromSecrets(c *state.Certificate) decision {
	ids := secretsOf(s.view, s.site)
	if c.Secrets == ids {
		return decision{}
	}
	if err := installOwn(c, s.view, s.site, s.now); err != nil {
		c.Order, c.Failure = nil, &state.Failure{Text: "its own certificate cannot be used: " + err.Error()}
	}
	c.Secrets = ids
	return write(c)
}

func (s step) fromSwarm(c *state.Certificate) decision {
	if c.Source == state.SourceSwarm && c.Secrets == "" && s.now.Before(c.RenewAt) {
		return decision{at: c.RenewAt}
	}
	cluster := *s.view.Cluster()
	if cluster.SiteAuthority == nil {
		var err error
		if cluster.SiteAuthority, err = newAuthority(cluster.ID, s.now); err != nil {
			return decision{err: err}
		}
		return write(&cluster)
	}
	chain, key, err := sign(cluster.SiteAuthority, s.host, s.now)
	if err == nil {
		_, err = install(c, state.SourceSwarm, chain, key, s.now)
	}
	if err != nil {
		return decision{err: err}
	}
	return write(c)
}

// unsignable are domains for examples and for multicast DNS. Let's Encrypt would refuse them, and is not asked.
var unsignable = []string{"example", "example.com", "example.net", "example.org", "invalid", "local"}

func (s step) fromCA(c *state.Certificate) decision {
	f, fresh := c.Failure, isFresh(c, s.settings, s.now)
	switch {
	case c.Modified == 0, c.Secrets != "", f != nil && (fresh || f.Settings != s.settings.digest):
		c.Secrets, c.Failure = "", nil
		return write(c)
	case fresh && c.Order != nil:
		c.Order = nil
		return write(c)
	case f != nil && (f.RetryAt.IsZero() || s.now.Before(f.RetryAt)):
		return decision{at: f.RetryAt}
	case s.settings.Directory == state.LetsEncrypt && (within(s.host, unsignable) || !strings.Contains(s.host, ".")):
		c.Failure = &state.Failure{Settings: s.settings.digest, Text: "no public CA signs this name: use one in a " +
			"domain of yours, or one that ends in .internal"}
		return write(c)
	case !fresh, !s.now.Before(c.CheckAt):
		return decision{ask: true}
	case c.CheckAt.Before(c.RenewAt):
		return decision{at: c.CheckAt}
	}
	return decision{at: c.RenewAt}
}

// isFresh reports whether c is from the present CA, and not due for renewal.
func isFresh(c *state.Certificate, s settings, now time.Time) bool {
	return c.Source == s.Directory && now.Before(c.RenewAt)
}
