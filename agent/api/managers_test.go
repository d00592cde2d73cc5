package api

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/raft/state"
)

func TestProbeManager(t *testing.T) {
	for _, c := range []struct {
		name   string
		status int
		body   string
		want   ownapi.ManagerProbe
	}{
		{"it answers", http.StatusOK, `{"ID":"m2","Answers":true}`, ownapi.ManagerProbe{ID: "m2", Answers: true}},
		{"another one answers", http.StatusOK, `{"ID":"m3","Answers":true}`, ownapi.ManagerProbe{ID: "m2"}},
		{"it is starting", http.StatusServiceUnavailable, `{}`, ownapi.ManagerProbe{ID: "m2"}},
		{"it is old", http.StatusNotFound, `{"message":"page not found"}`, ownapi.ManagerProbe{ID: "m2", IsOld: true}},
	} {
		manager := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(c.status)
			_, _ = w.Write([]byte(c.body))
		}))
		member := state.Member{ID: "m2", Addr: manager.Listener.Addr().String()}

		if got := probeManager(t.Context(), manager.Client().Transport, member); got != c.want {
			t.Errorf("%s: got %+v, want %+v", c.name, got, c.want)
		}
		manager.Close()
	}
}
