package cert

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/libdns/libdns"
	"github.com/mholt/acmez/v3/acme"

	"github.com/meshswarm/meshswarm/agent/site/dnszone"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/ipaddr"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

const (
	// propagationTime is how long a zone's name servers may take to answer with a new record. If the leader cannot ask
	// them, it waits for a quarter of that.
	propagationTime = 2 * time.Minute
	// A record that cannot be removed is tried again after removePause, maxRemovals times in all.
	removePause, maxRemovals = time.Hour, 24

	textNoCredential = "a wildcard needs a DNS credential: add one with `" + state.SetDNSProvider +
		"` (SERVER:SECRET for RFC 2136), or name your own certificate with cert=SECRET"
)

// zones is the provider of the DNS credential, or why there is none.
type zones struct {
	*dnszone.Provider
	err error
}

// zoneError is why DNS-01 cannot be used.
type zoneError struct{ error }

func (a *attempt) zoneText() reason.Message {
	return reason.Sprintf("DNS-01 has failed: %s", unmarked(reason.Clip(a.zoneErr.Error(), maxWords)))
}

// CheckWildcard refuses a new wildcard site of a service, if it could get no certificate that clients accept.
func CheckWildcard(v state.View, s *state.Service, site sitespec.Site) error {
	if !site.Wildcard() || site.HTTP || slices.Contains(v.Service(s.ID).Sites(), site) {
		return nil
	}
	if strings.Count(site.Host, ".") < 2 {
		return fmt.Errorf("browsers accept no certificate for a wildcard with one label after it: use *.apps%s",
			site.Host[1:])
	}
	if sitespec.IsPrivate(site.Host) || v.DNSProvider().Secret != "" {
		return nil
	}
	sites := s.Sites()
	for _, other := range v.Services() {
		if other.ID != s.ID {
			sites = append(sites, other.Sites()...)
		}
	}
	if slices.ContainsFunc(sites, func(o sitespec.Site) bool { return o.Host == site.Host && o.Cert != "" }) {
		return nil
	}
	return reason.Public(textNoCredential).Err()
}

// hasPublicAddr reports whether the host is known to have an address that a public CA could reach.
func (a *attempt) hasPublicAddr(ctx context.Context) bool {
	_, addrs, _ := a.resolver.Lookup(ctx, a.host)
	return slices.ContainsFunc(addrs, ipaddr.IsPublic)
}

// addRecord adds the TXT record of a challenge, and waits until the zone's name servers have it. Meanwhile the attempt
// does not count against maxOrders. The error is a zoneError, unless the store has failed.
func (a *attempt) addRecord(ctx context.Context, chosen acme.Challenge) error {
	a.turns.yield()
	defer a.turns.take()
	record, err := a.locate(ctx, chosen.DNS01TXTRecordName())
	if err != nil {
		return zoneError{err}
	}
	record.Value = chosen.DNS01KeyAuthorization()
	if old := a.certificate(a.Store.View()).Record; old != nil && txt(old)[0] != txt(record)[0] {
		if _, err := a.zones.DeleteRecords(ctx, old.Zone, txt(old)); err != nil {
			a.leaveRecord(old, err)
		}
	}
	err = a.change(ctx, func(c *state.Certificate) {
		c.Challenge = chosen.Type
		c.Record = record
		c.Order.KeyAuthorization = ""
	})
	if err != nil {
		return err
	}
	if _, err = a.zones.AppendRecords(ctx, record.Zone, txt(record)); err == nil {
		err = a.awaitRecord(ctx, record)
	}
	if err != nil {
		return zoneError{err}
	}
	return nil
}

// txt converts r for libdns, always with its value. A host and its wildcard use the same record name, and so may other
// ACME clients, whose values must stay.
func txt(r *state.ChallengeRecord) []libdns.Record {
	return []libdns.Record{libdns.TXT{Name: r.Name, Text: r.Value}}
}

// locate returns the zone and the name where the TXT record for name must be added. A CNAME may lead the CA to another
// name.
func (a *attempt) locate(ctx context.Context, name string) (*state.ChallengeRecord, error) {
	if a.zones.err != nil {
		return nil, a.zones.err
	}
	target, err := a.resolver.Locate(ctx, a.zones.Provider, name)
	if err != nil {
		return nil, err
	}
	zone, err := a.zones.Zone(ctx, target)
	switch foreign := errors.Is(err, dnszone.ErrNoZone); {
	case foreign && target != name:
		return nil, fmt.Errorf("%s is a CNAME for %s: remove it, or point it at a name in a zone of the DNS provider",
			name, target)
	case foreign:
		return nil, fmt.Errorf("%w: give the credential access to the zone, or point a CNAME from %s into one of its "+
			"zones", err, name)
	}
	return &state.ChallengeRecord{Zone: zone, Name: libdns.RelativeName(target, zone)}, err
}

// awaitRecord waits until all name servers of its zone answer with a record.
func (a *attempt) awaitRecord(ctx context.Context, r *state.ChallengeRecord) error {
	backoff := ctxtime.Backoff{First: 250 * time.Millisecond, Max: 8 * time.Second}
	for began, n := time.Now(), 0; ; n++ {
		published, err := a.zones.Published(ctx, r.Zone, r.Name, r.Value)
		switch waited := time.Since(began); {
		case published, err != nil && waited > a.propagation/4: // the CA may reach the servers that the leader cannot
			return nil
		case waited > a.propagation:
			return fmt.Errorf("not all name servers of %s have the TXT record %s after %.0f s: check that the "+
				"secondary servers are notified, and that the name is no CNAME", strings.TrimSuffix(r.Zone, "."),
				r.Name, a.propagation.Seconds())
		}
		if err := ctxtime.Sleep(ctx, backoff.Pause(n)); err != nil {
			return err
		}
	}
}

// removeRecord removes the host's record from its zone, and stores the outcome.
func (a *attempt) removeRecord(ctx context.Context) error {
	r := *a.certificate(a.Store.View()).Record
	err := cmp.Or(a.zones.err, errors.New("the swarm has no DNS credential"))
	if a.zones.Provider != nil {
		_, err = a.zones.DeleteRecords(ctx, r.Zone, txt(&r))
	}
	if ctx.Err() != nil {
		return nil
	}
	r.Failures++
	r.RetryAt = time.Now().Add(removePause)
	if err != nil && (r.Failures == 1 || r.Failures == maxRemovals) {
		a.leaveRecord(&r, err)
	}
	return a.change(ctx, func(c *state.Certificate) {
		c.Record = &r
		if err == nil || r.Failures >= maxRemovals {
			c.Record = nil
		}
	})
}

func (a *attempt) leaveRecord(r *state.ChallengeRecord, err error) {
	name := libdns.AbsoluteName(r.Name, r.Zone)
	a.Logger.Warn("cannot remove the TXT record of a challenge", "host", name, "err", err)
}
