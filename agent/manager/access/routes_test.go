package access

import (
	"net/http/httptest"
	"testing"

	"github.com/meshswarm/meshswarm/agent/api"
)

func TestRouteWithoutRuleIsNotForViewers(t *testing.T) {
	if got := rulesOf(&api.Route{}); len(got) > 0 {
		t.Errorf("the zero route has the rules %v, want none", got)
	}

	who := Rights{Role: Viewer, Logs: true, Exec: true}
	for _, route := range api.Routes() {
		if route.Viewer != nil {
			continue
		}
		if _, err := Admit(who, httptest.NewRequest(route.Method, "/", nil), route.Path, "engine/_ping"); err == nil {
			t.Errorf("a viewer is admitted to %s, want a refusal", route)
		}
	}
}
