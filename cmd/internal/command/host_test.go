package command

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state/reason"
)

// TestClientAsksForReasons: a manager sends the reasons of a service's update only if the client asks for them.
func TestClientAsksForReasons(t *testing.T) {
	t.Setenv("DOCKER_CERT_PATH", "")
	manager := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.UserAgent(), reason.UserAgentToken) {
			_, _ = io.WriteString(w, `{"ID": "with reasons"}`)
		} else {
			_, _ = io.WriteString(w, `{"ID": "plain"}`)
		}
	}))
	defer manager.Close()
	node, err := DialHost("tcp://" + manager.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	expect := func(want string) {
		t.Helper()
		s, _, err := node.ServiceInspectWithRaw(t.Context(), "web", swarm.ServiceInspectOptions{})
		if err != nil || s.ID != want {
			t.Errorf("got the service %q (%v), want %q", s.ID, err, want)
		}
	}

	expect("with reasons")
	if err := OmitReasons(node); err != nil {
		t.Fatal(err)
	}
	expect("plain")
}
