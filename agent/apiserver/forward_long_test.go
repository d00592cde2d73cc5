package apiserver

import (
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

// slowLeader answers each request after two minutes.
type slowLeader struct{}

func (slowLeader) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := ctxtime.Sleep(r.Context(), 2*time.Minute); err != nil {
		return nil, err
	}
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader("done"))}, nil
}

func TestForwardWaitsForLongRoutes(t *testing.T) {
	for route, waits := range map[string]bool{
		"POST " + api.RouteVerifyBackups.Path:            true,
		"POST /v1.51" + api.RouteKeepBackups.Path:        true,
		"DELETE " + api.RouteRemoveVolume.For("db").Path: true,
		"GET /v1.51/services/web/logs":                   true,
		"POST /v1.51/services/create":                    false,
	} {
		bubbletest.Test(t, func(t *testing.T) {
			method, path, _ := strings.Cut(route, " ")
			c, w := newFakeCluster(t), httptest.NewRecorder()
			f := forwarder{log: slog.New(slog.DiscardHandler)}

			_, err := f.forward(t.Context(), slowLeader{}, c, c.addr, w, httptest.NewRequest(method, path, nil), nil)
			if answered := w.Body.String() == "done"; answered != waits {
				t.Errorf("%s: answered is %t with the error %v, want %t", route, answered, err, waits)
			}
		})
	}
}
