package service

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/docker/cli/cli/config"
	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

func TestOwnLoginIsOnlyALastResort(t *testing.T) {
	dir, was := t.TempDir(), config.Dir()
	config.SetDir(dir)
	t.Cleanup(func() { config.SetDir(was) })
	logins := `{"auths": {"reg.example": {"auth": "bWU6cGFzc3dvcmQ="}}}` // me:password
	if err := os.WriteFile(filepath.Join(dir, "config.json"), []byte(logins), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		image           string
		status          int
		dashboard, sent bool
	}{
		"the tag is in doubt": {image: "reg.example/app:1", status: http.StatusConflict, sent: true},
		"the tag is found":    {image: "reg.example/app:1", status: http.StatusOK},
		"another registry":    {image: "other.example/app:1", status: http.StatusConflict},
		"the dashboard asks":  {image: "reg.example/app:1", status: http.StatusConflict, dashboard: true},
	} {
		t.Run(name, func(t *testing.T) {
			var sent atomic.Bool
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Header.Get(registry.AuthHeader) != "" {
					sent.Store(true)
				}
				w.WriteHeader(c.status)
				w.Write([]byte("{}"))
			}))
			defer server.Close()
			node, err := client.NewClientWithOpts(client.WithHost("tcp://" + server.Listener.Addr().String()))
			if err != nil {
				t.Fatal(err)
			}
			defer node.Close()
			var p command.Program
			if c.dashboard {
				p.Manager = node
			}
			LookUpTag(t.Context(), &p, node, c.image, "")
			if sent.Load() != c.sent {
				t.Errorf("a login was sent: %v", sent.Load())
			}
		})
	}
}

func TestIsPinnedTo(t *testing.T) {
	digest := "@sha256:" + strings.Repeat("a", 64)
	for image, want := range map[string]bool{
		"reg.example:5000/app:latest" + digest: true,
		"reg.example:5000/app:1" + digest:      false,
		"reg.example:5000/app" + digest:        false,
		"reg.example:5000/app:latest":          false,
	} {
		task := swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: image}}
		if got := IsPinnedTo(task, "reg.example:5000/app"); got != want {
			t.Errorf("%s: %v", image, got)
		}
	}
}
