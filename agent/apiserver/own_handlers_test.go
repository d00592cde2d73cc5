package apiserver

import (
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"testing"

	"github.com/meshswarm/meshswarm/agent/api"
)

// unstarted returns a server for tests of its tables.
func unstarted(t *testing.T) *Server {
	t.Helper()
	s, err := New(Config{Socket: "none", Node: &fakeNode{}, Engine: deadEngine(t)})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestEachRouteHasOneHandler(t *testing.T) {
	s := unstarted(t)
	tables := map[*api.Route][]string{}
	for r := range s.backend.Handlers() {
		tables[r] = append(tables[r], "control")
	}
	for r := range s.ownHandlers() {
		tables[r] = append(tables[r], "own")
	}
	for r := range s.nodeHandlers {
		tables[r] = append(tables[r], "node")
	}

	for _, r := range api.Routes() {
		want := []string{"own"}
		switch r.ServedBy {
		case api.ByLeader:
			want = []string{"control", "own"}
		case api.ByNamedNode, api.ByMeshPort:
			want = []string{"node"}
		}
		if got := tables[r]; len(got) != 1 || !slices.Contains(want, got[0]) {
			t.Errorf("%s has handlers in the tables %q, want one in any of %q", r, got, want)
		}
		delete(tables, r)
	}
	for r, got := range tables {
		t.Errorf("%s has handlers in the tables %q, but is not in api.Routes", r, got)
	}
}

func TestDeployersHaveTheHandlersThatTheirRulesNeed(t *testing.T) {
	s := unstarted(t)
	scoped, separate := s.backend.Handlers(), s.deployerHandlers()
	for _, r := range api.Routes() {
		isFiltered := r.Deployer.Gets == api.OwnObjects || r.Deployer.Gets == api.OwnTasks
		want := isFiltered && scoped[r] == nil
		if got := separate[r] != nil; got != want {
			t.Errorf("%s has a handler in deployerHandlers: %t, want %t", r, got, want)
		}
	}
}

// The order of the routes must not matter, even for an object that is named like a segment of another route.
func TestNoRequestMatchesTwoOwnRoutes(t *testing.T) {
	all := unstarted(t).ownRoutes()
	mayBeEqual := func(a, b string) bool { return a == b || a[0] == '{' || b[0] == '{' }
	for i, a := range all {
		for _, b := range all[:i] {
			if a.Method == b.Method && slices.EqualFunc(segments(a.Path), segments(b.Path), mayBeEqual) {
				t.Errorf("a request can match both %s and %s", &a.Route, &b.Route)
			}
		}
	}
}

func TestRouteWithoutRuleIsNotForDeployers(t *testing.T) {
	s := unstarted(t)
	variable := regexp.MustCompile(`\{.*?\}`)
	for _, r := range api.Routes() {
		d, _ := s.matchDeployer(r.Method, variable.ReplaceAllString(r.Path, "x"))
		if got, want := d != nil, r.Deployer != (api.DeployerRule{}); got != want {
			t.Errorf("%s is served to deployers: %t, want %t", r, got, want)
		}
	}
}

func TestMeshPortHasTheRoutesOfNodes(t *testing.T) {
	s := unstarted(t)
	for _, r := range api.Routes() {
		_, onSocket := s.routeOf(r.Method, r.Path)
		if want := r.ServedBy != api.ByMeshPort; onSocket != want {
			t.Errorf("%s is served at the socket: %t, want %t", r, onSocket, want)
		}

		request := httptest.NewRequest(r.Method, "/", http.NoBody)
		request.URL.Path = r.MeshPath()
		want := r.ServedBy == api.ByMeshPort || r.ServedBy == api.ByNamedNode
		if got := s.meshRoute(request) == r; got != want {
			t.Errorf("%s is served in the mesh: %t, want %t", r, got, want)
		}
	}
}
