package cert

import (
	"cmp"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/mholt/acmez/v3/acme"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// step decides what comes next for one host. It does no IO.
type step struct {
	view     state.View
	settings settings
	now      time.Time
	closed   bool                       // PortsClosed
	nodes    map[netip.Addr]*state.Node // nodesByAddr
	host     string
	forTasks bool
	site     sitespec.Site // the zero value if the host has none any more
	wildcard sitespec.Site // the site that wildcardOf names, if it is in use
}

// decision is the next step for a host. At most one field is set; with none, there is nothing to do.
type decision struct {
	op    *state.Op // store this
	ask   bool      // talk to the CA
	clean bool      // remove the record of DNS-01
	at    time.Time // decide again then
}

func write(o state.Object) decision {
	if o.Head().Modified == 0 {
		return decision{op: &state.Op{Action: state.Create, Object: o}}
	}
	return decision{op: &state.Op{Action: state.Update, Object: o, Expected: o.Head().Modified}}
}

func (s step) decide() decision {
	c := state.Certificate{Host: s.host, ForTasks: s.forTasks} // a shallow copy: fields are replaced, never changed
	if old := s.view.Certificate(c.Key()); old != nil {
		c = *old
	}
	wantsOrder := s.site.Host != "" && s.site.Cert == ""
	needsRecord := wantsOrder && c.Order != nil && c.Challenge == acme.ChallengeTypeDNS01
	switch {
	case c.Record != nil && !needsRecord && !s.now.Before(c.Record.RetryAt):
		return decision{clean: true}
	case s.site.Host == "":
		return s.retire(&c)
	case !c.Unused.IsZero():
		return s.useAgain(&c)
	case s.site.Cert != "":
		return s.fromSecrets(&c)
	case sitespec.IsPrivate(s.host):
		return s.fromSwarm(&c)
	case s.covered(&c):
		return s.fromWildcard(&c)
	}
	return s.fromCA(&c)
}

// useAgain marks a certificate as used. A deploy whose tasks have got none has failed, and whoever repeats it has
// probably removed the cause, so the pause ends as early as the CA's limits allow.
func (s step) useAgain(c *state.Certificate) decision {
	c.Unused = time.Time{}
	if c.ForTasks && c.Failure != nil {
		c.Failure = new(*c.Failure)
		retryEarly(c, maxEarly, s.now)
	}
	return write(c)
}

// retire deletes the Certificate of a host without a site, but only when a new site would gain nothing from it: `stack
// rm` followed by `deploy` must neither cost an order, nor end a pause.
func (s step) retire(c *state.Certificate) decision {
	since := cmp.Or(c.Unused, s.now)
	switch {
	case c.Ordered() && s.now.Before(c.NotAfter) && s.now.Sub(since) < keepUnused:
	case c.Record != nil:
	case c.Order != nil && s.now.Sub(since) < keepAttempts:
	case c.Failure != nil && s.now.Sub(c.Failure.RetryAt) < keepAttempts:
	default:
		return decision{op: &state.Op{Action: state.Delete, Object: c, Expected: c.Modified}}
	}
	if c.Unused.IsZero() {
		c.Unused = s.now
		return write(c)
	}
	return decision{}
}

// fromSecrets installs the certificate from the site's secrets whenever they change. If their content is unusable, it
// records a failure and keeps the previous certificate.
func (s step) fromSecrets(c *state.Certificate) decision {
	ids := secretsOf(s.view, s.site)
	if c.Secrets == ids {
		return decision{}
	}
	if err := installOwn(c, s.view, s.site, s.now); err != nil {
		c.Order = nil
		c.Failure = &state.Failure{}
		c.Failure.SetText(reason.Sprintf("its own certificate cannot be used: %s", err))
	}
	c.Secrets = ids
	return write(c)
}

// fromSwarm signs or renews the certificate of a private name with the swarm's own CA. If that CA is missing or about
// to expire, this step stores a new one first.
func (s step) fromSwarm(c *state.Certificate) decision {
	early := c.NotAfter.Sub(s.now) > siteLifetime+backdate // a clock was ahead when it was signed
	signedBySwarm := c.Source == state.SourceSwarm && c.Secrets == ""
	if signedBySwarm && s.now.Before(c.RenewAt) && !early {
		return decision{at: c.RenewAt}
	}
	cluster := *s.view.Cluster()
	authority, err := authorityAt(cluster.SiteAuthority, cluster.ID, s.now)
	if err == nil && authority != cluster.SiteAuthority {
		cluster.SiteAuthority = authority
		return write(&cluster)
	}
	var chain, key []byte
	if err == nil {
		chain, key, err = sign(authority, c, s.now)
	}
	if err == nil {
		_, err = install(c, state.SourceSwarm, chain, key, s.now)
	}
	if err != nil {
		return s.giveUp(c, reason.Sprintf("the swarm's authority cannot sign: %s", err))
	}
	return write(c)
}

// giveUp records a failure that no further attempt would change. A stored failure without a table is written once
// more, with its table, because nothing else would replace it.
func (s step) giveUp(c *state.Certificate, text reason.Message) decision {
	f := &state.Failure{Settings: s.settings.digest}
	f.SetText(text)
	if c.Failure != nil && c.Failure.Text == f.Text && c.Failure.Reasons == f.Reasons {
		return decision{}
	}
	c.Failure = f
	return write(c)
}

// unsignable are domains for examples and for multicast DNS. Let's Encrypt would refuse them, and is not asked.
var unsignable = []string{"example", "example.com", "example.net", "example.org", "invalid", "local"}

func isUnsignable(host string) bool {
	return sitespec.Within(host, unsignable...) || !strings.Contains(host, ".")
}

// fromCA decides the next step for a host whose certificate comes from the ACME server: give up, wait out a pause,
// order, or check the renewal window.
func (s step) fromCA(c *state.Certificate) decision {
	f, fresh := c.Failure, isFresh(c, s.settings, s.now)
	outdated := f != nil && f.Settings != s.settings.digest
	switch {
	case c.Modified == 0, c.Secrets != "":
		c.Secrets, c.Failure = "", nil
		return write(c)
	case s.settings.Directory == state.LetsEncrypt && isUnsignable(s.host):
		return s.giveUp(c, reason.Public("no public CA signs this name: use one in a domain of yours, or one that "+
			"ends in .internal"))
	case s.site.Wildcard() && s.settings.dns == "":
		return s.giveUp(c, reason.Public(textNoCredential))
	case s.settings.private:
		return s.giveUp(c, reason.Public("Let's Encrypt cannot reach a swarm on loopback addresses: use a name that "+
			"ends in .localhost, or name a CA with `meshswarm swarm update --acme-directory`"))
	case outdated && s.now.Before(f.NotBefore) && strings.HasPrefix(f.Settings, s.settings.ca):
		return decision{at: f.NotBefore} // the pause that the CA has asked for outlasts other settings
	case outdated, f != nil && fresh:
		c.Failure = nil
		if s.settings.dns != "" && c.Order == nil && !fresh {
			c.Challenge = "" // choose again
		}
		return write(c)
	case fresh && c.Order != nil:
		c.Order = nil
		return write(c)
	case f != nil && s.now.Before(f.RetryAt):
		return s.pause(c)
	case !fresh && c.Order == nil && s.siblingOrders():
		return decision{}
	case !fresh:
		needsNoPort := s.forTasks && s.settings.dns != ""
		return decision{ask: !s.closed || needsNoPort}
	case !s.now.Before(c.CheckAt):
		return decision{ask: true}
	case c.CheckAt.Before(c.RenewAt):
		return decision{at: c.CheckAt}
	}
	return decision{at: c.RenewAt}
}

// siblingOrders reports whether the host's other certificate, for sites or for tasks, has an open order. A CA answers a
// second order for the same name with the first, and nodes answer one challenge for each host.
func (s step) siblingOrders() bool {
	sibling := s.view.Certificate(state.CertificateKey(s.host, !s.forTasks))
	return sibling != nil && sibling.Order != nil && sibling.Unused.IsZero()
}

// pause waits for the next attempt. If the CA's validation failed at the address of a node that is down, it records
// that address, and ends the pause early when the node returns.
func (s step) pause(c *state.Certificate) decision {
	f := *c.Failure
	c.Failure = &f
	if addr, err := netip.ParseAddr(f.Watch.Down); err == nil && s.nodes[addr].Answers() {
		f.Watch.Down = ""
		retryEarly(c, maxEarly, s.now)
		return write(c)
	}
	if f.Watch.Down == "" && watched(c) {
		failed, _ := validationOf(&f)
		for _, addr := range addrsIn(answersOf(failed)) {
			if n := s.nodes[addr]; n != nil && n.Status.State == swarm.NodeStateDown {
				f.Watch.Down = addr.String()
				return write(c)
			}
		}
	}
	return decision{at: f.RetryAt}
}

// PortsClosed reports whether no node that is up can open a port for sites. Then no order is placed: its failures would
// use up the CA's limit, and be followed by a pause when the ports open.
func PortsClosed(v state.View) (closed bool) {
	ports := v.WebSettings()
	plain := fmt.Sprint(ports.HTTPPort, "/tcp")
	secure := fmt.Sprint(ports.HTTPSPort, "/tcp")
	for _, n := range v.Nodes() {
		if !n.Answers() {
			continue
		}
		closed = n.PortErrors[plain] != "" && n.PortErrors[secure] != ""
		if !closed {
			break
		}
	}
	return closed
}

// isFresh reports whether c is from the present CA, and not due for renewal.
func isFresh(c *state.Certificate, s settings, now time.Time) bool {
	return c.Source == s.Directory && now.Before(c.RenewAt)
}
