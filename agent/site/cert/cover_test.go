package cert

import (
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/site/acmetest"
	"github.com/meshswarm/meshswarm/agent/site/dnszone/zonetest"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

const preview = "pr1." + shop

// TestWildcardCoversHosts follows hosts from their deploy together with a wildcard, to after its site and credential.
func TestWildcardCoversHosts(t *testing.T) {
	t.Parallel()
	s := newSwarmWithZones(t, zonetest.NewCloudflare(t, "example.org").Server)
	const deeper, later = "a." + preview, "pr2." + shop
	servesWildcard := func(host string) {
		t.Helper()
		if c := served(s.keys, host); c == nil || c != served(s.keys, "any."+shop) {
			t.Errorf("%s does not get the wildcard's certificate", host)
		}
	}
	s.deploy(wildcard + ":80 " + preview + ":80 " + deeper + ":80")
	s.await(deeper, cleaned)
	first := s.await(wildcard, cleaned)
	s.verify(s.keys, first, s.ca.Roots)
	servesWildcard(preview)
	s.wantOrders(2)

	s.deploy(preview + ":80 " + later + ":80")
	s.editCertificate(wildcard, func(c *state.Certificate) { c.RenewAt = time.Now() })
	s.await(wildcard, replaces(first))
	s.verify(s.keys, s.await(wildcard, cleaned), s.ca.Roots)
	servesWildcard(preview)
	servesWildcard(later)
	s.wantOrders(3)

	s.ca.Point(preview, "127.0.0.1")
	s.deploy(preview + ":80")
	arrived := s.ca.Stall(acmetest.PathNewOrder, false)
	s.label(state.LabelDNSProvider, "")
	<-arrived
	servesWildcard(preview)
	s.stop()
	s.lead()
	s.verify(s.keys, s.await(preview, issued), s.ca.Roots)
	polltest.Until(t, "the wildcard is withdrawn", func() bool { return served(s.keys, later) == nil })
}

func TestWhenAWildcardCovers(t *testing.T) {
	now := time.Now()
	const directory = "https://ca.example.org"
	// aged returns a certificate of 90 days.
	aged := func(days time.Duration, f *state.Failure) *state.Certificate {
		end := now.Add((90 - days) * day)
		return &state.Certificate{
			Chain: []byte("chain"), Source: directory, NotAfter: end, RenewAt: end.Add(-30 * day), CheckAt: end,
			Failure: f,
		}
	}
	once := &state.Failure{Refusals: 1, RetryAt: now.Add(time.Second)}
	twice := &state.Failure{Refusals: 2, RetryAt: now.Add(time.Second)}
	limited := &state.Failure{Refusals: 1, RetryAt: now.Add(day)}
	record := &state.ChallengeRecord{RetryAt: now.Add(time.Hour)}
	for name, c := range map[string]struct {
		wildcard, own *state.Certificate
		change        func(*step)
		want          string
	}{
		"issued":                      {wildcard: aged(1, nil), want: "nothing"},
		"not ordered yet":             {want: "nothing"},
		"refused once":                {wildcard: &state.Certificate{Failure: once}, want: "nothing"},
		"refused twice":               {wildcard: &state.Certificate{Failure: twice}, want: "create"},
		"rate limit":                  {wildcard: &state.Certificate{Failure: limited}, want: "create"},
		"renewal fails":               {wildcard: aged(74, twice), want: "nothing"},
		"renewal has failed for long": {wildcard: aged(76, twice), want: "create"},
		"from a secret": {
			wildcard: aged(1, nil), change: func(s *step) { s.wildcard.Cert = "own" }, want: "create",
		},
		"no credential": {
			wildcard: aged(1, nil), change: func(s *step) { s.settings.dns = "" }, want: "create",
		},
		"host has cert=": {
			wildcard: aged(1, nil), change: func(s *step) { s.site.Cert = "own" }, want: "create",
		},

		"own is fresh":            {wildcard: aged(1, nil), own: aged(59, nil), want: "nothing"},
		"own is due":              {wildcard: aged(1, nil), own: aged(61, nil), want: "delete"},
		"own is due, none issued": {wildcard: &state.Certificate{}, own: aged(61, nil), want: "nothing"},
		"own has failed":          {wildcard: aged(1, nil), own: &state.Certificate{Failure: twice}, want: "delete"},
		"own is being ordered": {
			wildcard: aged(1, nil), own: &state.Certificate{Order: &state.Order{}}, want: "ask",
		},
		"own has left a record": {
			wildcard: aged(1, nil), own: &state.Certificate{Failure: twice, Record: record}, want: "update",
		},
		"only the record is left": {wildcard: aged(1, nil), own: &state.Certificate{Record: record}, want: "nothing"},
	} {
		t.Run(name, func(t *testing.T) {
			swarm := &fakeSwarm{T: t, store: state.New()}
			swarm.put(&state.Cluster{ID: "swarm"})
			for host, stored := range map[string]*state.Certificate{wildcard: c.wildcard, preview: c.own} {
				if stored != nil {
					stored.Host = host
					swarm.put(stored)
				}
			}
			v := swarm.store.View()
			s := step{view: v, now: now, host: preview, site: sitespec.Site{Host: preview}}
			s.wildcard.Host, s.settings.Directory, s.settings.dns = wildcardOf(v, preview), directory, "credential"
			if c.change != nil {
				c.change(&s)
			}
			got := "nothing"
			if d := s.decide(); d.ask {
				got = "ask"
			} else if d.op != nil {
				names := map[state.Action]string{state.Create: "create", state.Update: "update", state.Delete: "delete"}
				got = names[d.op.Action]
			}
			if got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}
