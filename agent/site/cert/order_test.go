package cert

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/mholt/acmez/v3/acme"

	"github.com/meshswarm/meshswarm/agent/site/acmetest"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

// TestOrder: a host has one order, however many sites it has, and however often they are deployed.
func TestOrder(t *testing.T) {
	t.Parallel()
	s := newSwarmWithCA(t, acmetest.Options{})
	s.label(state.LabelACMEEmail, "ops@example.org")
	s.deploy(shop + ":80 " + shop + "/api:81 plain.example.org:80,http")
	first := s.await(shop, issued)
	s.verify(s.keys, first, s.ca.Roots)
	if left := first.NotAfter.Sub(first.RenewAt); left < 28*day || left > 32*day {
		t.Errorf("it is renewed %v before its end", left)
	}

	s.deploy("")
	s.await(shop, func(c *state.Certificate) bool { return !c.Unused.IsZero() })
	polltest.Until(t, "the node forgets the key", func() bool { return served(s.keys, shop) == nil })
	s.deploy(shop + ":80")
	s.verify(s.keys, first, s.ca.Roots)
	s.await(shop, func(c *state.Certificate) bool { return c.Unused.IsZero() })
	s.wantOrders(1)

	s.deploy("")
	s.await(shop, func(c *state.Certificate) bool { return !c.Unused.IsZero() })
	s.editCertificate(shop, func(c *state.Certificate) { c.Unused = c.Unused.Add(-keepUnused) })
	polltest.Until(t, "it is pruned", func() bool { return len(s.store.View().Certificates()) == 0 })
}

// TestNewLeaderContinues ends the term at each request of an order, before and after the CA has acted on it.
func TestNewLeaderContinues(t *testing.T) {
	t.Parallel()
	for _, at := range []string{
		acmetest.PathNewAccount, acmetest.PathNewOrder, acmetest.PathOrder, acmetest.PathAuthorization,
		acmetest.PathChallenge, acmetest.PathFinalize, acmetest.PathCertificate, acmetest.PathRenewalInfo,
	} {
		for _, acted := range []bool{false, true} {
			t.Run(fmt.Sprint(strings.Trim(at, "/"), " ", acted), func(t *testing.T) {
				t.Parallel()
				s := newSwarmWithCA(t, acmetest.Options{})
				arrived := s.ca.Stall(at, acted)
				s.deploy(shop + ":80")
				<-arrived
				s.stop()
				s.lead()
				s.verify(s.keys, s.await(shop, issued), s.ca.Roots)
				s.wantOrders(1)
			})
		}
	}
}

// TestLostOrderAmongOthers: the order whose answer was lost is on the second page of the CA's list.
func TestLostOrderAmongOthers(t *testing.T) {
	t.Parallel()
	s := newSwarmWithCA(t, acmetest.Options{})
	sites := ""
	for _, host := range []string{"a.example.org", "b.example.org", "c.example.org"} {
		s.ca.Point(host, "127.0.0.1")
		sites += host + ":80 "
		s.deploy(sites)
		s.await(host, issued)
	}
	arrived := s.ca.Stall(acmetest.PathNewOrder, true)
	s.deploy(sites + shop + ":80")
	<-arrived
	s.stop()
	s.lead()
	s.await(shop, issued)
	s.wantOrders(4)
}

// TestRemovedDuringOrder: the attempt ends with its site, and the next site continues the order.
func TestRemovedDuringOrder(t *testing.T) {
	t.Parallel()
	s := newSwarmWithCA(t, acmetest.Options{})
	arrived := s.ca.Stall(acmetest.PathAuthorization, false)
	s.deploy(shop + ":80")
	<-arrived
	s.deploy("")
	if c := s.await(shop, func(c *state.Certificate) bool { return !c.Unused.IsZero() }); c.Failure != nil {
		t.Errorf("the attempt went on: %+v", c.Failure)
	}
	s.deploy(shop + ":80")
	s.await(shop, issued)
	s.wantOrders(1)
}

// TestClosedPorts: the order waits until a node can open a port.
func TestClosedPorts(t *testing.T) {
	t.Parallel()
	s := newSwarmWithCA(t, acmetest.Options{})
	manager := func(v state.View) *state.Node { return v.Node("manager") }
	edit(s, manager, func(n *state.Node) { n.PortErrors = map[string]string{"80/tcp": "no", "443/tcp": "no"} })
	s.deploy(shop + ":80")
	s.await(shop, func(*state.Certificate) bool { return true })
	v := s.store.View()
	next := step{view: v, settings: settingsOf(v, false), now: time.Now(), closed: PortsClosed(v), host: shop,
		site: hostsOf(v)[shop]}
	if d := next.decide(); d != (decision{}) {
		t.Errorf("%+v", d)
	}
	edit(s, manager, func(n *state.Node) { delete(n.PortErrors, "80/tcp") })
	s.await(shop, issued)
}

// TestCAWaitsForNodes: a node that is up delays the validation until it knows the challenge, or is down.
func TestCAWaitsForNodes(t *testing.T) {
	t.Parallel()
	s := newSwarmWithCA(t, acmetest.Options{})
	s.put(&state.Node{ID: "silent", Status: swarm.NodeStatus{State: swarm.NodeStateReady}})
	began := time.Now()
	s.ca.Intercept(func(_ http.ResponseWriter, r *http.Request) bool {
		if strings.HasPrefix(r.URL.Path, acmetest.PathChallenge) && s.store.View().Node("silent").Answers() &&
			time.Since(began) < nodePatience {
			t.Error("the CA was told before all nodes knew")
		}
		return false
	})
	s.deploy(shop + ":80")
	polltest.Until(t, "the manager confirms the challenge", func() bool {
		s.leader.mu.Lock()
		defer s.leader.mu.Unlock()
		return s.leader.known["manager"][shop] != "" || served(s.keys, shop) != nil
	})
	edit(s, func(v state.View) *state.Node { return v.Node("silent") },
		func(n *state.Node) { n.Status.State = swarm.NodeStateDown })
	s.await(shop, issued)
}

// TestOtherChallenge: if port 80 does not answer, TLS-ALPN-01 follows, and the renewal begins with it.
func TestOtherChallenge(t *testing.T) {
	t.Parallel()
	s := newSwarmWithCA(t, acmetest.Options{})
	s.plainBroken.Store(true)
	s.deploy(shop + ":80")
	first := s.await(shop, issued)
	s.verify(s.keys, first, s.ca.Roots)
	s.wantOrders(2)

	s.editCertificate(shop, func(c *state.Certificate) { c.RenewAt = time.Now() })
	second := s.await(shop, replaces(first))
	s.verify(s.keys, second, s.ca.Roots)
	s.wantOrders(3)
	if !s.ca.Replaced(leafOf(first.Chain)) {
		t.Error("the renewal does not name the certificate that it replaces")
	}
}

// TestRenewalWindow: the CA moves the window into the past, as before a revocation.
func TestRenewalWindow(t *testing.T) {
	t.Parallel()
	s := newSwarmWithCA(t, acmetest.Options{})
	s.deploy(shop + ":80")
	first := s.await(shop, issued)
	s.ca.Intercept(func(w http.ResponseWriter, r *http.Request) bool {
		if !strings.HasPrefix(r.URL.Path, acmetest.PathRenewalInfo) {
			return false
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"suggestedWindow":{"start":"2020-01-01T00:00:00Z","end":"2020-01-02T00:00:00Z"}}`)
		return true
	})
	s.editCertificate(shop, func(c *state.Certificate) { c.CheckAt = time.Now() })
	second := s.await(shop, replaces(first))
	if wait := time.Until(second.RenewAt); wait < minCheck/2 {
		t.Errorf("the next order follows in %v", wait)
	}
}

// refuse has the CA answer all requests below a path with a problem, and counts them.
func refuse(ca *acmetest.CA, path string, status int, problem, retryAfter string) *atomic.Int32 {
	var count atomic.Int32
	ca.Intercept(func(w http.ResponseWriter, r *http.Request) bool {
		if !strings.HasPrefix(r.URL.Path, path) {
			return false
		}
		count.Add(1)
		w.Header().Set("Content-Type", "application/problem+json")
		w.Header().Set("Retry-After", retryAfter)
		w.WriteHeader(status)
		fmt.Fprintf(w, `{"type":%q,"detail":"its own words"}`, problem)
		return true
	})
	return &count
}

func TestRefusals(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		host    string
		prepare func(*fakeSwarm)
		want    string
	}{
		"policy": {acmetest.Blocked, func(*fakeSwarm) {}, "the CA refuses: Order included an identifier for which"},
		"closed": {shop, func(s *fakeSwarm) { s.ca.Point(shop, "127.0.0.2") },
			"its port 443 does not lead to the swarm; the CA says: Failed to connect to 127.0.0.2"},
		"nowhere": {"new.example.org", func(*fakeSwarm) {}, "Could not resolve"},
		"binding": {shop, func(s *fakeSwarm) { s.label(state.LabelACMEBinding, "id:none") }, "secret none has no key"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSwarmWithCA(t, acmetest.Options{})
			c.prepare(s)
			s.deploy(c.host + ":80")
			f := s.await(c.host, refusedTimes(2)).Failure
			if !strings.Contains(f.Text, c.want) || f.Refusals != 2 || time.Until(f.RetryAt) < time.Minute {
				t.Errorf("got %+v, want %q and a pause", f, c.want)
			}
		})
	}
}

// TestPauses: the failures of a name stay within Let's Encrypt's five an hour.
func TestPauses(t *testing.T) {
	a, c, begin := &attempt{}, &state.Certificate{Challenge: acme.ChallengeTypeHTTP01}, time.Now()
	cause := acme.Problem{Type: acme.ProblemTypeConnection, Detail: "timeout", Resource: acme.Authorization{}}
	for now := begin; now.Sub(begin) <= time.Hour; now = c.Failure.RetryAt {
		a.record(c, cause, now)
	}
	const closed = " is closed for the CA, or the name points elsewhere; the CA says: timeout"
	const want = "port 443" + closed + "; before that: port 80" + closed
	if c.Failure.Refusals != 4 || c.Failure.Text != want {
		t.Errorf("after an hour: %+v", c.Failure)
	}
}

func TestRateLimit(t *testing.T) {
	t.Parallel()
	s := newSwarmWithCA(t, acmetest.Options{})
	asked := refuse(s.ca, acmetest.PathNewOrder, http.StatusTooManyRequests, acme.ProblemTypeRateLimited, "7200")
	s.deploy(shop + ":80")
	f := s.await(shop, refusedTimes(1)).Failure
	if f.Text != "the CA's rate limit is reached: its own words" || time.Until(f.RetryAt) < time.Hour ||
		!f.NotBefore.Equal(f.RetryAt) {
		t.Errorf("%+v", f)
	}
	s.stop()
	s.lead()
	s.deploy("")
	s.await(shop, func(c *state.Certificate) bool { return !c.Unused.IsZero() })
	s.label(state.LabelACMEEmail, "ops@example.org")
	s.deploy(shop + ":80")
	s.await(shop, func(c *state.Certificate) bool { return c.Unused.IsZero() })
	s.deploy(shop + ":80 shop.test:80")
	s.await("shop.test", issued) // the next leader has looked at both
	if now := s.store.View().Certificate(shop).Failure; asked.Load() != 1 || now == nil || *now != *f {
		t.Errorf("the CA was asked %d times; the failure is %+v", asked.Load(), now)
	}

	s.label(state.LabelACMEDirectory, s.ca.Directory+"?other")
	polltest.Until(t, "another CA is asked at once", func() bool { return asked.Load() == 2 })
}

// TestMaintenance: a CA that is down and says for how long is asked once, and its words are kept.
func TestMaintenance(t *testing.T) {
	t.Parallel()
	s := newSwarmWithCA(t, acmetest.Options{})
	asked := refuse(s.ca, acmetest.PathNewOrder, http.StatusServiceUnavailable, acme.ProblemTypeServerInternal, "600")
	s.deploy(shop + ":80")
	f := s.await(shop, failed).Failure
	if f.Text != "the CA does not answer: its own words" || time.Until(f.RetryAt) < time.Minute || asked.Load() != 1 {
		t.Errorf("asked %d times: %+v", asked.Load(), f)
	}
}

func TestUntrustedCA(t *testing.T) {
	t.Parallel()
	s := newSwarmWithCA(t, acmetest.Options{})
	s.label(state.LabelACMEDirectory, s.ca.Directory+"?untrusted")
	s.label(state.LabelACMERoots, "")
	s.deploy(shop + ":80")
	if f := s.await(shop, failed).Failure; !strings.Contains(f.Text, "swarm update --acme-ca") {
		t.Errorf("%+v", f)
	}
}

// TestOutage: while the CA is down, the certificate stays, and the order of the next one, too.
func TestOutage(t *testing.T) {
	t.Parallel()
	s := newSwarmWithCA(t, acmetest.Options{})
	s.deploy(shop + ":80")
	first := s.await(shop, issued)
	refuse(s.ca, acmetest.PathFinalize, http.StatusServiceUnavailable, acme.ProblemTypeServerInternal, "")
	s.editCertificate(shop, func(c *state.Certificate) { c.RenewAt = time.Now() })
	c := s.await(shop, failed)
	if c.Failure.Text != "the CA does not answer: its own words" || c.Failure.Refusals != 0 {
		t.Errorf("%+v", c.Failure)
	}
	s.verify(s.keys, first, s.ca.Roots)
	s.ca.Intercept(nil)
	s.verify(s.keys, s.await(shop, issued), s.ca.Roots)
	s.wantOrders(2)
}

// TestBinding: a change of the settings ends the pause after a refusal.
func TestBinding(t *testing.T) {
	t.Parallel()
	key := []byte(strings.Repeat("\xfb\xff", 16))
	s := newSwarmWithCA(t, acmetest.Options{BindingID: "id", BindingKey: base64.RawURLEncoding.EncodeToString(key)})
	s.deploy(shop + ":80")
	if f := s.await(shop, refusedTimes(2)).Failure; !strings.Contains(f.Text, "externalAccountBinding") {
		t.Errorf("%+v", f)
	}
	s.secret("eab", []byte(base64.StdEncoding.EncodeToString(key)+"\n"))
	s.label(state.LabelACMEBinding, "id:eab")
	s.verify(s.keys, s.await(shop, issued), s.ca.Roots)
}

// TestMistypedDirectory costs neither the account nor an order.
func TestMistypedDirectory(t *testing.T) {
	t.Parallel()
	s := newSwarmWithCA(t, acmetest.Options{})
	s.deploy(shop + ":80")
	s.await(shop, issued)
	account := s.store.View().Cluster().ACMEAccount.URL
	s.label(state.LabelACMEDirectory, s.ca.Directory+"x")
	s.await(shop, failed)
	s.label(state.LabelACMEDirectory, s.ca.Directory)
	s.await(shop, issued)
	s.wantOrders(1)
	if s.store.View().Cluster().ACMEAccount.URL != account {
		t.Error("the account is lost")
	}
}

// TestLostAccount: a CA that has forgotten the account gets a new one.
func TestLostAccount(t *testing.T) {
	t.Parallel()
	s := newSwarmWithCA(t, acmetest.Options{})
	s.deploy(shop + ":80")
	first := s.await(shop, issued)
	edit(s, state.View.Cluster, func(c *state.Cluster) { c.ACMEAccount.URL += "0" })
	s.editCertificate(shop, func(c *state.Certificate) { c.RenewAt = time.Now() })
	s.await(shop, replaces(first))
}

// TestDefaultCAIsNotAsked, neither for names that it cannot sign nor by a lab. newSwarm fails for any connection.
func TestDefaultCAIsNotAsked(t *testing.T) {
	t.Parallel()
	s := newSwarm(t)
	s.deploy(shop + ":80 printer.local:80 intranet:80 shop.alt:80")
	for host, want := range map[string]string{
		shop: "no public CA signs", "printer.local": "no public CA signs", "intranet": "no public CA signs",
		"shop.alt": "Let's Encrypt cannot reach a swarm on loopback",
	} {
		if f := s.await(host, failed).Failure; !strings.HasPrefix(f.Text, want) || !f.RetryAt.IsZero() {
			t.Errorf("%s: %+v", host, f)
		}
	}
}
