package agent

import (
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"

	"github.com/meshswarm/meshswarm/agent/node/dataplane"
	"github.com/meshswarm/meshswarm/state"
)

func TestManagersOnly(t *testing.T) {
	node := func(addr, control string) state.AssignedNode {
		n := state.AssignedNode{ControlAddr: control}
		n.Mesh.Addr = netip.MustParseAddr(addr)
		return n
	}
	now := new(dataplane.Assignments)
	now.Hold(state.Assignments{Nodes: map[string]state.AssignedNode{
		"m": node("100.127.0.1", "192.0.2.1:2377"), "w": node("100.127.0.2", ""),
	}})
	h := managersOnly(now, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	for from, want := range map[string]int{
		"100.127.0.1:5": http.StatusOK, "[::ffff:100.127.0.1]:5": http.StatusOK,
		"100.127.0.2:5": http.StatusForbidden, "100.127.0.3:5": http.StatusForbidden, "": http.StatusForbidden,
	} {
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		r.RemoteAddr = from
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if w.Code != want {
			t.Errorf("%q: %d, not %d", from, w.Code, want)
		}
	}
}
