package agent

import (
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/secrets/secretstest"
	"github.com/meshswarm/meshswarm/state"
)

// serveManager opens the control port of a manager whose swarm has a level, and returns its address.
func serveManager(t *testing.T, authority *secrets.Authority, level int, leads bool) string {
	t.Helper()
	identity := secretstest.Identity(t, authority, "manager", secrets.RoleManager)
	server, err := rpc.NewServer(rpc.ServerConfig{
		Identity: func() *secrets.Identity { return identity },
		Allowed:  func(secrets.Peer, rpc.Access) error { return nil },
		Level:    func() int { return level },
	})
	if err != nil {
		t.Fatal(err)
	}
	server.Handle(rpc.PathAttachable, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if !leads {
			rpc.WriteError(w, rpc.NotLeader(""))
		}
	}))

	listener, err := rpc.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- server.Run(t.Context(), listener) }()
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return listener.Addr().String()
}

// workerDir returns the data directory of a worker.
func workerDir(t *testing.T, authority *secrets.Authority, stored config.Stored) string {
	t.Helper()
	dir := t.TempDir()
	identity := secretstest.Identity(t, authority, "worker", secrets.RoleWorker)
	if err := errors.Join(stored.Save(dir), identity.Save(filepath.Join(dir, datadir.Certs))); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestOldDirectoryWaitsForItsSwarm(t *testing.T) {
	const old = state.Oldest - 1
	for _, c := range []struct {
		name      string
		level     int
		leads     bool
		isRefused bool
	}{
		{name: "an old leader", level: old, leads: true, isRefused: true},
		{name: "an old manager without a majority", level: old},
		{name: "the swarm was upgraded while the node was down", level: state.Oldest, leads: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			authority := secretstest.Authority(t)
			const nobodyListens = "127.0.0.1:1"
			managers := []string{nobodyListens, serveManager(t, authority, c.level, c.leads)}
			dir := workerDir(t, authority, config.Stored{Level: old, Managers: managers})

			err := migrateDataDir(t.Context(), config.Config{DataDir: dir}, nil)
			var wantErr error
			wantLevel := state.Oldest
			if c.isRefused {
				wantErr = state.ErrOldSwarm
				wantLevel = old
			}
			if !errors.Is(err, wantErr) {
				t.Errorf("got %v, want %v", err, wantErr)
			}
			if stored, err := config.Load(dir); err != nil || stored.Level != wantLevel {
				t.Errorf("the directory has level %d (%v), want %d", stored.Level, err, wantLevel)
			}
		})
	}
}

func TestTakeoverNeedsACurrentSwarm(t *testing.T) {
	authority := secretstest.Authority(t)
	outsider := workerDir(t, authority, config.Stored{})
	if err := os.RemoveAll(filepath.Join(outsider, datadir.Certs)); err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		name, dir string
		want      error
	}{
		{"an old swarm", workerDir(t, authority, config.Stored{Level: state.Oldest - 1}), state.ErrOldSwarm},
		{"a current swarm", workerDir(t, authority, config.Stored{Level: state.Oldest}), nil},
		{"no swarm", outsider, nil},
	} {
		if err := CheckTakeover(t.Context(), c.dir); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, err, c.want)
		}
	}
}

func TestOldLeaderEndsTheSession(t *testing.T) {
	session, end := context.WithCancelCause(t.Context())
	s := &leaderSession{end: end, member: &member{Level: state.Oldest}}

	s.setLevel(state.Oldest)
	if session.Err() != nil {
		t.Fatalf("a current leader has ended the session: %v", context.Cause(session))
	}

	s.setLevel(state.Oldest - 1)
	if err := context.Cause(session); !errors.Is(err, state.ErrOldSwarm) || s.member.Level != state.Oldest {
		t.Errorf("an old leader left the cause %v and level %d", err, s.member.Level)
	}
}
