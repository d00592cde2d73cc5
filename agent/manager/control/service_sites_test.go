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

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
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

func siteView(t *testing.T, objects ...state.Object) state.View {
	t.Helper()
	secret := func(name, data string) *state.Secret {
		spec := swarm.SecretSpec{Name: name, Data: []byte(data)}
		return &state.Secret{ID: name, Spec: spec}
	}
	store := state.New()
	var batch state.Batch
	for _, o := range append(objects, &state.Cluster{ID: "swarm"}, secret("plain", "ada:password"),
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
	v := siteView(t, siteService("shop", "shop.test:80,cert=plain,auth=users"), gone, moving)
	for sites, want := range map[string]string{
		"shop.test:81":               "service next cannot have the site shop.test, because service shop has it",
		"shop.test:81,standby":       "",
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
	wantRefusal(t, "a copy", admitSites(siteView(t, production), staging, true), "give stack staging another domain")
	wantRefusal(t, "no stack", admitSites(v, staging, true), "--web-rm shop.test shop`")
	wantRefusal(t, "its own route", admitSites(v, siteService("shop", "shop.test:81"), false), "")
	wantRefusal(t, "removal", contentInUse(v, v.SecretByName("plain")), "service: shop")
	wantRefusal(t, "rotation", checkRotatedUsers(v, v.SecretByName("users"), []byte("ada:x")),
		"users of site shop.test")
}

func TestGuardsReachNodesAndList(t *testing.T) {
	for _, site := range []string{
		"a.test:80,http,allow=::1", "a.test:80,http,auth-url=http://app", "a.test:80,http,rate=10/m",
		"a.test/x,http,status=404", "a.test:80,http,max-body=1m",
	} {
		app := siteService("app", site)
		v := siteView(t, app)
		wantRefusal(t, site, admitSites(v, app, true), "")

		assigned, listed := v.AssignedWeb(app).Sites[0], ListSites(v, time.Now())[0]
		isClosed := assigned.Auth != "" || listed.Problem != ""
		sameLimits := listed.Status == assigned.Status && listed.MaxBody == assigned.MaxBody
		if isClosed || !sameLimits || listed.Rate != assigned.Rate {
			t.Errorf("%s: nodes get %s, and the list has %+v", site, assigned, listed)
		}
	}
}

func TestLoadBalancers(t *testing.T) {
	balancers := map[string]string{state.LabelWebProxyProtocolFrom: "192.0.2.0/24"}
	wantRefusal(t, "a subnet", admitWebSettings(siteView(t), balancers), "")

	cluster := &state.Cluster{ID: "swarm"}
	cluster.Spec.Labels = balancers
	if got := viewOf(t, cluster).WebSettings().ProxyProtocolFrom; len(got) != 1 {
		t.Errorf("nodes get %v, want one subnet", got)
	}

	named := map[string]string{state.LabelWebProxyProtocolFrom: "lb.test"}
	wantRefusal(t, "a name", admitWebSettings(siteView(t), named), `"lb.test" is no load balancer`)
}

func TestLostAuthService(t *testing.T) {
	app := siteService("app", "a.test:80,auth-url=http://login:1")
	if got := ListSites(siteView(t, app), time.Now()); !strings.Contains(got[0].AuthProblem, "no service login") {
		t.Errorf("without the service: %+v", got)
	}
	if got := ListSites(siteView(t, app, siteService("login", "b.test:1")), time.Now()); got[0].AuthProblem != "" {
		t.Errorf("with the service: %+v", got)
	}
}

// Whichever has a port first keeps it.
func TestWebPorts(t *testing.T) {
	v := siteView(t, siteService("proxy", "", 443))
	wantRefusal(t, "HTTPS", admitSites(v, siteService("a", "a.test:80"), false), "in use by service 'proxy'")
	wantRefusal(t, "HTTP", admitSites(v, siteService("a", "a.test:80,http"), false), "")
	wantRefusal(t, "its own port", admitSites(v, siteService("a", "a.test:80,http", 80), false),
		"also publishes port 80, at which every node serves sites: remove that port from its `ports`")

	v = siteView(t, siteService("shop", "shop.test:80"), siteService("other", "", 8080),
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
}

func TestSiteWarnings(t *testing.T) {
	ready := swarm.NodeStatus{State: swarm.NodeStateReady}
	v := siteView(t, &state.Node{ID: "root", MinPort: 1, Status: ready},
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
		sites         string
		route, option string
		status        int
	}{
		"a lost secret":  {"a.test:80 b.test:80,auth=dns", "b.test", "", invalid},
		"no provider":    {"a.test:80 b.test:80,dns", "b.test", "dns", invalid},
		"second default": {"a.test:80 b.test:80,default", "b.test", "default", conflict},
	} {
		v := siteView(t, siteService("shop", "shop.test:80,default"))
		err := admitSites(v, siteService("next", c.sites), true)
		if err == nil {
			t.Fatalf("%s: accepted", name)
		}
		r, status := api.NewRefusal(0, err), httpstatus.FromError(err)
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
