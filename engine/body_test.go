package engine

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/server/httpstatus"
	containerrouter "github.com/docker/docker/api/server/router/container"
)

func TestLimitBody(t *testing.T) {
	routes := slices.Concat(containerrouter.NewRouter(nil, nil, true).Routes(), imageRoutes{}.Routes(),
		buildRoutes{}.Routes())

	var streams []string
	for _, route := range routes {
		r := httptest.NewRequest(route.Method(), "/", strings.NewReader("{}"))
		r.ContentLength = maxBody + 1
		if err := limitBody(route.Path(), r); err == nil {
			streams = append(streams, route.Path())
		} else if httpstatus.FromError(err) != http.StatusBadRequest {
			t.Errorf("%s: %v is not the client's fault", route.Path(), err)
		}
	}
	for _, path := range streamedRoutes {
		if !slices.Contains(streams, path) {
			t.Errorf("there is no route %s, so the one that is meant has a limit", path)
		}
	}

	r := httptest.NewRequest(http.MethodPost, "/", strings.NewReader(`{"Mounts":[`+strings.Repeat("{},", 1<<18)))
	if err := limitBody("/containers/create", r); err == nil || httpstatus.FromError(err) != http.StatusBadRequest {
		t.Errorf("a long list: got %v, want status 400", err)
	}
}
