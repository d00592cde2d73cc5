package engine

import (
	"strings"
	"testing"

	"github.com/gorilla/mux"

	"github.com/meshswarm/meshswarm/internal/testing/releasedtest"
)

// TestReleasedRoutes: the engine has all routes of a released version, also after a change of Docker's routers.
func TestReleasedRoutes(t *testing.T) {
	today := map[string]string{"Docker API v" + minAPIVersion: "the oldest"}
	routes := new(Engine).handler().(*mux.Router)
	err := routes.Walk(func(r *mux.Route, _ *mux.Router, _ []*mux.Route) error {
		path, err := r.GetPathTemplate()
		if err != nil || strings.HasPrefix(path, "/v{version") {
			return err
		}
		methods, err := r.GetMethods()
		for _, method := range methods {
			today[method+" "+path] = ""
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	releasedtest.Check(t, "routes", today, nil)
}
