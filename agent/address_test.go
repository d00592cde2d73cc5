package agent

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/secrets/secretstest"
)

// A member whose machine has lost its address for good can leave its swarm. Where that fails it goes on waiting.
func TestLeaveWhileWaitingForNetwork(t *testing.T) {
	var broken atomic.Bool
	engine := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", "1.41")
		if broken.Load() {
			http.Error(w, `{"message":"disk full"}`, http.StatusInternalServerError)
			return
		}
		fmt.Fprint(w, "[]")
	}))
	defer engine.Close()
	cfg := config.Config{
		DataDir: t.TempDir(), Socket: filepath.Join(t.TempDir(), "s"), Logger: slog.New(slog.DiscardHandler),
		ListenAddr: "192.0.2.77:2377", DockerHost: "tcp://" + engine.Listener.Addr().String(),
	}
	if err := secretstest.Identity(t, secretstest.Authority(t), "n1", secrets.RoleWorker).
		Save(filepath.Join(cfg.DataDir, datadir.Certs)); err != nil {
		t.Fatal(err)
	}
	d, err := newDaemon(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, end := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- d.runMemberships(ctx) }()
	defer func() {
		end()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}()
	waits := func() {
		t.Helper()
		for deadline := time.Now().Add(time.Minute); !d.waitsForNetwork(); time.Sleep(time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("it does not wait: %+v", d.Status())
			}
		}
	}
	waits()
	if err := d.Leave(ctx, false); err == nil || !strings.Contains(err.Error(), "--force") {
		t.Errorf("without --force: %v", err)
	}
	broken.Store(true)
	if err := d.Leave(ctx, true); err == nil || !datadir.IsMember(cfg.DataDir) {
		t.Errorf("without its engine: %v", err)
	}
	waits()
	broken.Store(false)
	if err := d.Leave(ctx, true); err != nil || datadir.IsMember(cfg.DataDir) {
		t.Errorf("it is still a member: %v", err)
	}
	if err := d.await(ctx, swarm.LocalNodeStateInactive); err != nil {
		t.Error(err)
	}
}
