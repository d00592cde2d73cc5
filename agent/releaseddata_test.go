package agent

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/agent/node/dataplane"
	"github.com/meshswarm/meshswarm/internal/testing/releaseddatatest"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/raft/rafttest"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

// A node reads all files of a released version's, and after it has run on them everything is still there. What other
// rooms keep in the directory is compared there.
func TestReleasedData(t *testing.T) {
	releaseddatatest.Each(t, func(t *testing.T, f *releaseddatatest.DataDir) {
		if len(f.Identity.Lock.Key) > 0 {
			for _, c := range []struct {
				key  []byte
				want error
			}{{nil, secrets.ErrLocked}, {make([]byte, secrets.SealKeySize), secrets.ErrUnlockKey}} {
				if _, err := secrets.LoadIdentity(filepath.Join(f.Dir, datadir.Certs), c.key); !errors.Is(err, c.want) {
					t.Errorf("a locked manager: %v, not %v", err, c.want)
				}
			}
		}
		seal := compareFiles(t, f)
		f.NeedValidCertificate(t)
		before := loadStored(t, f)
		runReleased(t, f)

		after := loadStored(t, f)
		if after.Level < state.Oldest {
			t.Errorf("the directory has level %d, so an old program would still start with it", after.Level)
		}
		if !f.Manager {
			after.Level = before.Level
			if err := after.Save(f.Dir); err != nil {
				t.Fatal(err)
			}
			compareFiles(t, f) // it has heard of nothing new
			return
		}
		found, err := raft.Salvage(filepath.Join(f.Dir, datadir.Raft), seal)
		if err != nil || found.Damage != nil {
			t.Fatalf("the state after a run: %v, damage %v", err, found.Damage)
		}
		releaseddatatest.CompareSpecs(t, f, found.Store.View().ByIDPrefix)
		checkMigrated(t, found.Store.View())
	})
}

func loadStored(t *testing.T, f *releaseddatatest.DataDir) config.Stored {
	t.Helper()
	stored, err := config.Load(f.Dir)
	if err != nil {
		t.Fatal(err)
	}
	return stored
}

// checkMigrated checks the state of a manager that has led while all other nodes were down.
func checkMigrated(t *testing.T, v state.View) {
	t.Helper()
	if level := v.Cluster().Level; level < state.Oldest {
		t.Errorf("the swarm has stored level %d", level)
	}
	for _, d := range v.Deploys("") {
		if d.Run == nil && d.Outcome == "" {
			t.Errorf("the deploy %s has no outcome", d.Key())
		}
	}
}

// compareFiles compares the node's identity and assignments, and returns the sealer of its files.
func compareFiles(t *testing.T, f *releaseddatatest.DataDir) *secrets.Sealer {
	t.Helper()
	id, err := secrets.LoadIdentity(filepath.Join(f.Dir, datadir.Certs), f.Identity.Lock.Key)
	if err != nil {
		t.Fatal(err)
	}
	seal, err := secrets.NewSealer(id.StorageKeys()...)
	if err != nil {
		t.Fatal(err)
	}
	f.Compare(t, "identity", map[string]any{
		"NodeID": id.NodeID(), "SwarmID": id.SwarmID(), "Role": id.Role(), "Issuer": id.Peer().Issuer,
		"Trusts": id.Trusts(),
		"Issued": id.Issued(), "Expiry": id.Expiry(), "StorageKeys": id.StorageKeys(), "Lock": id.Lock(),
	})
	f.Compare(t, "membership", loadStored(t, f))
	a, err := datadir.LoadAssignments(f.Dir, seal)
	if err != nil {
		t.Fatal(err)
	}
	f.Compare(t, "assignments", a)
	keys, err := dataplane.LoadMeshKeys(f.Dir, seal)
	if err != nil {
		t.Fatal(err)
	}
	present, next := keys.Public()
	f.Compare(t, "mesh key", map[string]any{"Present": present, "Next": next})
	entries, err := os.ReadDir(filepath.Join(f.Dir, datadir.Sandboxes))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	sandboxes := map[string]sandbox.Spec{}
	for _, e := range entries {
		if sandboxes[e.Name()], err = sandbox.ReadSpec(filepath.Join(f.Dir, datadir.Sandboxes, e.Name())); err != nil {
			t.Error(err)
		}
	}
	f.Compare(t, "sandboxes", sandboxes)
	return seal
}

// runReleased runs a node on the directory, without an engine and at ports of its own: a manager until it leads and is
// ready, a worker, which finds no manager, until its parts run.
func runReleased(t *testing.T, f *releaseddatatest.DataDir) {
	t.Helper()
	dir, err := os.MkdirTemp("", "msw") // t.TempDir is too long for a socket's path
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	// No other package listens at this address, so the ports stay free until the node opens them.
	const anyPort = "127.94.67.1:0"
	control, err := net.Listen("tcp", anyPort)
	if err != nil {
		t.Fatal(err)
	}
	mesh, err := net.ListenPacket("udp", anyPort)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(control.Close(), mesh.Close()); err != nil {
		t.Fatal(err)
	}
	ready := make(chan config.Info, 1)
	d, err := newDaemon(t.Context(), config.Config{
		DataDir: f.Dir, Socket: filepath.Join(dir, "s"), NoSwarm: true, Ready: func(i config.Info) { ready <- i },
		DockerHost: "unix://" + filepath.Join(dir, "engine"),
		ListenAddr: control.Addr().String(), DataPathPort: uint16(mesh.LocalAddr().(*net.UDPAddr).Port),
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- d.run(ctx) }()
	defer func() {
		stop()
		if err := <-ended; err != nil {
			t.Errorf("the node ended: %v", err)
		}
	}()
	if !f.Manager {
		rafttest.Eventually(t, "the node runs", func() error {
			if d.membership() == nil {
				return errors.New("it has no place in a swarm")
			}
			return nil
		})
		return
	}
	select {
	case <-ready:
	case err := <-ended:
		ended <- nil
		t.Fatalf("the node does not start: %v", err)
	}
	if key := f.Identity.Lock.Key; len(key) > 0 {
		if err := d.Unlock(ctx, secrets.FormatUnlockKey(key)); err != nil {
			t.Fatalf("unlock the manager: %v", err)
		}
	}
}
