package control

import (
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

func TestListSites(t *testing.T) {
	now := time.Now()
	past, future, failure := now.Add(-time.Hour), now.Add(time.Hour), &state.Failure{Text: "refused"}
	for name, c := range map[string]struct {
		stored state.Certificate
		want   string
	}{
		"ordered":        {state.Certificate{}, api.SitePending},
		"refused":        {state.Certificate{Failure: failure}, api.SiteFailed},
		"being renewed":  {state.Certificate{NotAfter: future, RenewAt: past}, api.SiteReady},
		"not renewed":    {state.Certificate{NotAfter: future, Failure: failure}, api.SiteAtRisk},
		"expired":        {state.Certificate{NotAfter: past, Failure: failure}, api.SiteFailed},
		"own":            {state.Certificate{Secrets: "id", NotAfter: future, RenewAt: future}, api.SiteReady},
		"own, ends soon": {state.Certificate{Secrets: "id", NotAfter: future, RenewAt: past}, api.SiteAtRisk},
		"own, has ended": {state.Certificate{Secrets: "id", NotAfter: past, RenewAt: past}, api.SiteFailed},
	} {
		c.stored.Host = "a.test"
		got := ListSites(siteView(t, siteService("a", "a.test/plain:80,http a.test:80"), &c.stored), now)
		if len(got) != 2 || got[0].State != c.want || got[1].State != api.SiteReady {
			t.Errorf("%s: got %+v, want %s", name, got, c.want)
		}
	}
}

// TestListCoveredSites: a host shows the certificate that nodes serve for it.
func TestListCoveredSites(t *testing.T) {
	const host, wildcard = "a.example.org", "*.example.org"
	now, failure := time.Now(), &state.Failure{Text: "refused"}
	issued := state.Certificate{Source: state.LetsEncrypt, Issuer: "CA", NotAfter: now.Add(time.Hour)}
	failing, secret := issued, issued
	failing.Failure = failure
	secret.Source, secret.Secrets = state.SourceSecret, "id"
	for name, c := range map[string]struct {
		wildcard state.Certificate
		own      *state.Certificate
		want     [3]string // state, issuer and wildcard
	}{
		"issued":        {issued, nil, [3]string{api.SiteReady, "CA", wildcard}},
		"ordered":       {state.Certificate{}, nil, [3]string{api.SitePending, "", wildcard}},
		"not renewed":   {failing, nil, [3]string{api.SiteAtRisk, "CA", wildcard}},
		"from a secret": {secret, nil, [3]string{api.SitePending, "", ""}},
		"own is refused": {
			issued, &state.Certificate{Host: host, Failure: failure}, [3]string{api.SiteAtRisk, "CA", ""},
		},
	} {
		c.wildcard.Host = wildcard
		objects := []state.Object{siteService("a", host+":80"), &c.wildcard}
		if c.own != nil {
			objects = append(objects, c.own)
		}
		s := ListSites(siteView(t, objects...), now)[0]
		if got := [3]string{s.State, s.Issuer, s.Wildcard}; got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestSiteWaitsForAPort(t *testing.T) {
	service, closed := siteService("a", "shop.example.org:80"), &state.Node{ID: "closed"}
	closed.Status.State, closed.PortErrors = swarm.NodeStateReady, map[string]string{"80/tcp": "no", "443/tcp": "no"}
	v := siteView(t, service, closed, &state.Certificate{Host: "shop.example.org"})

	const want = "no node can open a port"
	if got := ListSites(v, time.Now())[0]; got.State != api.SiteFailed || !strings.Contains(got.Problem, want) {
		t.Errorf("got %+v, want %q", got, want)
	}
}

func TestCheckCertificateSettings(t *testing.T) {
	v, email := siteView(t), map[string]string{state.LabelACMEEmail: "ops@example.org"}
	wantRefusal(t, "email", checkACME(v, email), "")
	wantRefusal(t, "binding", checkACME(v, map[string]string{state.LabelACMEBinding: "id:plain"}), "")
	wantRefusal(t, "no secret", checkACME(v, map[string]string{state.LabelACMEBinding: "id:none"}), "does not exist")
	wantRefusal(t, "no certificate", checkSites(v, siteService("a", "a.test:80,cert=plain"), false),
		"its certificate cannot be used: secret plain")
}

// TestSiteProblemMarks: the table of a site has the marks of all three of its problems.
func TestSiteProblemMarks(t *testing.T) {
	private := reason.Private("private")
	failure, records := &state.Failure{}, state.HostRecords{}
	failure.SetText(reason.Sprintf("no certificate for %s", private))
	records.SetProblem(reason.Sprintf("no records for %s", private), reason.Message{})
	store, batch := state.New(), state.Batch{}
	for _, o := range []state.Object{
		&state.Cluster{ID: "swarm", Records: map[string]state.HostRecords{"a.test": records}},
		&state.Certificate{Host: "a.test", Failure: failure},
		siteService("a", "a.test:80,dns,auth-url=https://private.test/path"),
	} {
		batch.Ops = append(batch.Ops, state.Op{Action: state.Create, Object: o})
	}
	if err := store.Apply(1, batch); err != nil {
		t.Fatal(err)
	}
	s := ListSites(store.View(), time.Now())[0]
	for text, want := range map[string]string{
		s.Problem: "private", s.DNSProblem: "private", s.AuthProblem: "private.test/path",
	} {
		hidden := ""
		for part, mark := range s.Reasons.Of(text).Parts() {
			if mark != reason.MarkPublic {
				hidden += part
			}
		}
		if hidden != want {
			t.Errorf("%q hides %q, want %q", text, hidden, want)
		}
	}
}
