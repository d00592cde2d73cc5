package control

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/server/httpstatus"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/internal/control/validate"
	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/internal/reason"
	"github.com/meshswarm/meshswarm/raft/state"
)

func siteService(name, sites string, ports ...uint32) *state.Service {
	s := &state.Service{ID: name}
	s.Spec.Name, s.Spec.Labels = name, map[string]string{state.LabelWeb: sites}
	s.Spec.EndpointSpec = &swarm.EndpointSpec{}
	for _, port := range ports {
		s.Spec.EndpointSpec.Ports = append(s.Spec.EndpointSpec.Ports, swarm.PortConfig{PublishedPort: port})
	}
	return s
}

func siteView(t *testing.T, level int, objects ...state.Object) state.View {
	t.Helper()
	secret := func(name, data string) *state.Secret {
		spec := swarm.SecretSpec{Annotations: swarm.Annotations{Name: name}, Data: []byte(data)}
		return &state.Secret{ID: name, Spec: spec}
	}
	store := state.New()
	var batch state.Batch
	for _, o := range append(objects, &state.Cluster{ID: "swarm", Level: level}, secret("plain", "ada:password"),
		secret("users", "ada:$2y$05$"+strings.Repeat("a", 53))) {
		batch.Ops = append(batch.Ops, state.Op{Action: state.Create, Object: o.CloneObject()})
	}
	if err := store.Apply(1, batch); err != nil {
		t.Fatal(err)
	}
	return store.View()
}

func wantRefusal(t *testing.T, what string, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
		t.Errorf("%s: got %v, want %q", what, err, want)
	}
}

func TestCheckSites(t *testing.T) {
	gone, moving := siteService("gone", "gone.test:80"), siteService("moving", "new.test:80")
	gone.PendingDelete = true
	moving.PreviousSpec = &siteService("moving", "old.test:80").Spec
	moving.UpdateStatus = &swarm.UpdateStatus{State: swarm.UpdateStateUpdating}
	v := siteView(t, 3, siteService("shop", "shop.test:80,cert=plain,auth=users"), gone, moving)
	for sites, want := range map[string]string{
		"shop.test:81":               "service next cannot have the site shop.test, because service shop has it",
		"shop.test:81,standby":       "the option standby needs meshswarm 0.4 on all nodes",
		"shop.test/api:80":           "",
		"gone.test:80":               "",
		"old.test:80":                "service moving has it",
		"shop.test/a:80,cert=users":  "two certificates, users of service next and plain of service shop",
		"a.test:80,auth=users":       "",
		"a.test:80,auth=plain":       "htpasswd -nB",
		"a.test:80,cert=users,key=k": "secret k: it does not exist",
	} {
		wantRefusal(t, sites, admitSites(v, siteService("next", sites), true), want)
	}
	for _, sites := range []string{"shop.test:81", "shop.test/a:80,cert=users"} {
		got := reason.FromError(admitSites(v, siteService("next", sites), true)).Reason
		if want := (reason.Reason{Code: reason.TakenByService, ID: "shop"}); got != want {
			t.Errorf("%s: the reason is %+v, want %+v", sites, got, want)
		}
	}
	production, staging := siteService("shop_web", "shop.test:80"), siteService("staging_web", "shop.test:80")
	production.Spec.Labels[state.LabelStack], staging.Spec.Labels[state.LabelStack] = "shop", "staging"
	wantRefusal(t, "a copy", admitSites(siteView(t, 3, production), staging, true), "give stack staging another domain")
	wantRefusal(t, "no stack", admitSites(v, staging, true), "--web-rm shop.test shop`")
	wantRefusal(t, "its own route", admitSites(v, siteService("shop", "shop.test:81"), false), "")
	wantRefusal(t, "level 2", admitSites(siteView(t, 2), siteService("a", "a.test:80"), false), "upgrade them first")
	wantRefusal(t, "removal", contentInUse(v, v.SecretByName("plain")), "service: shop")
	wantRefusal(t, "rotation", checkRotatedUsers(v, v.SecretByName("users"), []byte("ada:x")),
		"users of site shop.test")
}

// Whichever has a port first keeps it.
// TestLevelOfSiteOptions: a node of 0.3 would serve no site of a label with a new option.
func TestLevelOfSiteOptions(t *testing.T) {
	for _, site := range []string{
		"a.test:80,tls", "a.test:80,sticky", "a.test:80,timeout=1s", "a.test:80,compress", "a.test:80,hsts",
		"a.test:80,header=A:", "a.test:80,request-header=A:b", "a.test:80,allow=::1", "a.test:80,auth-url=http://b",
		"a.test:80,default", "a.test:80,dns", "*.a.test:80",
	} {
		wantRefusal(t, site, admitSites(siteView(t, 3), siteService("a", site), true), "needs meshswarm 0.4")
	}
	wantRefusal(t, "level 4", admitSites(siteView(t, 4), siteService("a", "a.test:80,hsts,allow=::1"), true), "")
}

// A manager of 0.2 stores any label, and nodes of 0.3 would serve the site to everybody.
func TestGuardsWaitForAllNodes(t *testing.T) {
	app := siteService("app", "a.test:80,http,allow=::1 b.test:80,http,auth-url=http://app c.test:80,http")
	for level, closed := range map[int]int{3: 2, 4: 0} {
		v := siteView(t, level, app)
		web, listed := v.AssignedWeb(app), ListSites(v, time.Now())
		for i, site := range web.Sites {
			if nobody := site.Auth != "" && web.Users[site.Auth] == nil; nobody != (i < closed) ||
				nobody != (listed[i].Problem != "") {
				t.Errorf("level %d: nodes get %s, and the list has %+v", level, site, listed[i])
			}
		}
	}
}

// Nodes of 0.5 would ignore a rate.
func TestRateWaitsForLevel6(t *testing.T) {
	app := siteService("app", "a.test:80,http,rate=10/m")
	for level, want := range map[int]string{5: "the option rate needs meshswarm 0.6", 6: ""} {
		wantRefusal(t, "a rate", admitSites(siteView(t, level), app, true), want)
		v := siteView(t, level, app) // as a manager of 0.2 would store it
		assigned, listed := v.AssignedWeb(app).Sites[0], ListSites(v, time.Now())[0]
		if (assigned.Auth == "") != (want == "") || !strings.Contains(listed.Problem, want) || listed.Rate != "10/m" {
			t.Errorf("level %d: nodes get %s, and the list has %+v", level, assigned, listed)
		}
	}
}

// Nodes of 0.4 would ignore a limit, and would not require the PROXY protocol.
func TestGuardsWaitForLevel5(t *testing.T) {
	balancers := map[string]string{state.LabelWebProxyProtocolFrom: "192.0.2.0/24"}
	for level, want := range map[int]string{4: "needs meshswarm 0.5", 5: ""} {
		for _, site := range []string{"a.test/x,http,status=404", "a.test:80,http,max-body=1m"} {
			app := siteService("app", site)
			wantRefusal(t, site, admitSites(siteView(t, level), app, true), want)
			v := siteView(t, level, app) // as a manager of 0.2 would store it
			assigned, listed := v.AssignedWeb(app).Sites[0], ListSites(v, time.Now())[0]
			if (assigned.Auth == "") != (want == "") || !strings.Contains(listed.Problem, want) ||
				listed.Status != assigned.Status || listed.MaxBody != assigned.MaxBody {
				t.Errorf("level %d: nodes get %s, and the list has %+v", level, assigned, listed)
			}
		}
		wantRefusal(t, "load balancers", admitWebSettings(siteView(t, level), balancers), want)

		store, cluster := state.New(), &state.Cluster{ID: "swarm", Level: level}
		cluster.Spec.Labels = balancers // as a manager of 0.4 would store it
		if err := store.Apply(1, state.Batch{Ops: []state.Op{{Action: state.Create, Object: cluster}}}); err != nil {
			t.Fatal(err)
		}
		wantRefusal(t, "another change", admitWebSettings(store.View(), balancers), "")
		if got := store.View().WebSettings().ProxyProtocolFrom; (got != nil) != (want == "") {
			t.Errorf("level %d: nodes get %v", level, got)
		}
	}
	balancers[state.LabelWebProxyProtocolFrom] = "lb.test"
	wantRefusal(t, "a name", admitWebSettings(siteView(t, 5), balancers), `"lb.test" is no load balancer`)
}

func TestLostAuthService(t *testing.T) {
	app := siteService("app", "a.test:80,auth-url=http://login:1")
	if got := ListSites(siteView(t, 4, app), time.Now()); !strings.Contains(got[0].AuthProblem, "no service login") {
		t.Errorf("without the service: %+v", got)
	}
	if got := ListSites(siteView(t, 4, app, siteService("login", "b.test:1")), time.Now()); got[0].AuthProblem != "" {
		t.Errorf("with the service: %+v", got)
	}
}

func TestWebPorts(t *testing.T) {
	v := siteView(t, 3, siteService("proxy", "", 443))
	wantRefusal(t, "HTTPS", admitSites(v, siteService("a", "a.test:80"), false), "in use by service 'proxy'")
	wantRefusal(t, "HTTP", admitSites(v, siteService("a", "a.test:80,http"), false), "")
	wantRefusal(t, "its own port", admitSites(v, siteService("a", "a.test:80,http", 80), false),
		"also publishes port 80, at which every node serves sites: remove that port from its `ports`")

	v = siteView(t, 3, siteService("shop", "shop.test:80"), siteService("other", "", 8080),
		&state.Node{ID: "boss", ControlAddr: "192.0.2.1:2377"})
	wantRefusal(t, "TCP", checkPortConflicts(v, "a", []swarm.PortConfig{{PublishedPort: 443}}), "service 'shop'")
	wantRefusal(t, "UDP", checkPortConflicts(v, "a", []swarm.PortConfig{{PublishedPort: 443, Protocol: "udp"}}), "")
	for port, want := range map[string]string{
		"8081": "", "8080": "service 'other'", "443": "both", "30000": "for services", "http": "no port",
		"2377": "control port of node boss", "377": "",
	} {
		wantRefusal(t, port, admitWebSettings(v, map[string]string{state.LabelWebHTTPPort: port}), want)
	}
	trusted := map[string]string{state.LabelWebTrustedProxies: "10.0.0.0/8, ::1"}
	wantRefusal(t, "proxies", admitWebSettings(v, trusted), "")
	wantRefusal(t, "level 2", admitWebSettings(siteView(t, 2), trusted), "upgrade them first")
}

func TestSiteWarnings(t *testing.T) {
	ready := swarm.NodeStatus{State: swarm.NodeStateReady}
	v := siteView(t, 3, &state.Node{ID: "root", MinPort: 1, Status: ready},
		&state.Node{ID: "user", MinPort: 1024, Status: ready})
	s := siteService("a", "a.test:80")
	if got := fmt.Sprint(siteWarnings(v, s, nil)); !strings.Contains(got, "privileges on user.") ||
		!strings.Contains(got, state.AllowPorts(80)) {
		t.Error(got)
	}
}

// TestRefusedSite: a refusal has the route and the option as values, and its error keeps its status.
func TestRefusedSite(t *testing.T) {
	const invalid, conflict = http.StatusBadRequest, http.StatusConflict
	for name, c := range map[string]struct {
		level         int
		sites         string
		route, option string
		status        int
	}{
		"no sites yet":   {2, "a.test:80", "a.test", "", invalid},
		"a new option":   {3, "a.test:80 a.test/x:80,auth-url=http://b", "a.test/x", "auth-url", invalid},
		"a lost secret":  {4, "a.test:80 b.test:80,auth=dns", "b.test", "", invalid},
		"no provider":    {4, "a.test:80 b.test:80,dns", "b.test", "dns", invalid},
		"second default": {4, "a.test:80 b.test:80,default", "b.test", "default", conflict},
	} {
		v := siteView(t, c.level, siteService("shop", "shop.test:80,default"))
		err := admitSites(v, siteService("next", c.sites), true)
		if err == nil {
			t.Fatalf("%s: accepted", name)
		}
		r, status := ownapi.NewRefusal(0, err), httpstatus.FromError(err)
		if r.Route != c.route || r.Option != c.option || status != c.status {
			t.Errorf("%s: got %+v with the status %d", name, r, status)
		}
	}
}

// admitSites checks the sites of a new service, in the order of checkService.
func admitSites(v state.View, s *state.Service, dryRun bool) error {
	return cmp.Or(validate.ServiceFeatures(v, s, nil), checkSites(v, s, dryRun))
}

// admitWebSettings checks the swarm's settings for sites, in the order of Backend.Update.
func admitWebSettings(v state.View, labels map[string]string) error {
	return cmp.Or(validate.SwarmFeatures(v, labels), checkWebSettings(v, labels))
}
