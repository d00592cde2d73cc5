package api

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/state/reason"
)

// TestErrorMarks: a node's error keeps its marks in both clients, and Docker's client returns what it always has.
func TestErrorMarks(t *testing.T) {
	marked := reason.Sprintf("cannot read %s", reason.Private("/srv")).As(reason.TakenByService)
	for name, want := range map[string]reason.Message{"marked": marked, "no header": reason.Foreign(marked.String())} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				if want == marked {
					reason.SetHeader(w.Header(), marked)
				}
				w.Header().Set("Content-Type", "application/json")
				w.WriteHeader(http.StatusConflict)
				_ = json.NewEncoder(w).Encode(types.ErrorResponse{Message: marked.String()})
			}))
			defer server.Close()
			node, err := client.NewClientWithOpts(client.WithHost("tcp://" + server.Listener.Addr().String()))
			if err != nil {
				t.Fatal(err)
			}
			defer node.Close()
			if err := KeepErrorMarks(node); err != nil {
				t.Fatal(err)
			}

			ctx, marks := CollectErrors(t.Context())
			_, err = node.NodeList(ctx, swarm.NodeListOptions{})
			if !errdefs.IsConflict(err) || err.Error() != "Error response from daemon: cannot read /srv" {
				t.Fatalf("Docker's client returns %v", err)
			}
			if got := marks.Message(err); got != want {
				t.Errorf("Docker's client: got %#v, want %#v", got, want)
			}

			ctx, marks = CollectErrors(t.Context())
			_, err = New(node).Open(ctx, RouteStats.Request(), nil)
			if got := marks.Message(err); got != want {
				t.Errorf("the own client: got %#v, want %#v", got, want)
			}
		})
	}
}
