package agent

import (
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/agent/manager/discovery"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/agent/node/dataplane"
	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/secrets/cfssl"
	"github.com/meshswarm/meshswarm/state"
)

// lostManager is a manager that does not run yet, with the state of a swarm in which there is also node "other" at
// 127.0.0.1:9.
func lostManager(t *testing.T) *raftRecovery {
	t.Helper()
	s := config.Settings{
		DataDir: filepath.Join(t.TempDir(), "data"), Logger: slog.New(slog.DiscardHandler),
	}
	s.ElectionTimeout = time.Millisecond
	s.Advertise = netip.MustParseAddrPort("127.0.0.1:8")
	first, err := manager.CreateSwarm(t.Context(), time.Now(), s.NewSwarm(), cfssl.New(nil, s.Logger))
	if err != nil {
		t.Fatal(err)
	}
	batch, err := first.Batch(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	batch.Ops = append(batch.Ops,
		state.Op{Action: state.Create, Object: &state.Node{ID: "other", ControlAddr: "127.0.0.1:9"}})
	store := state.New()
	if err := store.Apply(1, batch); err != nil {
		t.Fatal(err)
	}
	if err := writeRestored(t.Context(), s.DataDir, store, nil); err != nil {
		t.Fatal(err)
	}
	return restarted(t, s)
}

// restarted is what a start of the node makes of its disk.
func restarted(t *testing.T, s config.Settings) *raftRecovery {
	t.Helper()
	id, err := secrets.LoadIdentity(s.Path(datadir.Certs), nil)
	if err != nil {
		t.Fatal(err)
	}
	old, err := config.Load(s.DataDir)
	if err != nil {
		t.Fatal(err)
	}
	seal, err := secrets.NewSealer(id.StorageKeys()...)
	if err != nil {
		t.Fatal(err)
	}
	m := &membership{settings: s, member: &member{settings: s, Stored: old, identity: id, resumed: true}, seal: seal}
	m.supervisor = m.newSupervisor()
	m.identity = newCurrentIdentity(id, s.Path(datadir.Certs), seal, m.supervisor, nil)
	if m.client, err = rpc.NewClient(rpc.ClientConfig{Identity: m.identity.get}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.client.Close)
	m.managers = &managerAddrs{
		settings: s, joined: old.Managers, manages: func() bool { return false },
		assignments: new(dataplane.Assignments), announcements: &discovery.Listener{}, gossip: &discovery.Gossip{},
	}
	return m.newRecovery()
}

// A crash on the way to a forced new cluster, before or after the state was changed: the next start ends it, also where
// the old state was not to be used any more.
func TestForcedNewClusterAfterCrash(t *testing.T) {
	for name, changed := range map[string]bool{"before the change": false, "after it": true} {
		t.Run(name, func(t *testing.T) {
			m := lostManager(t)
			if err := m.member.setRaftDamage("damaged"); err != nil {
				t.Fatal(err)
			}
			if changed {
				if err := m.reinitialize(refuseLoss); err != nil {
					t.Fatal(err)
				}
				m.member.RaftDamage = "damaged" // as before
			}
			if err := m.member.setForcingNewCluster(true); err != nil {
				t.Fatal(err)
			}
			m = restarted(t, m.settings)
			if !slices.Contains(m.raftAddrs(), "127.0.0.1:9") {
				t.Errorf("asks %v for a leader", m.raftAddrs())
			}
			if err := m.forceNewClusterAtStart(t.Context(), false, refuseLoss); err != nil {
				t.Fatal(err)
			}
			if st, err := config.Load(m.settings.DataDir); err != nil || st.ForcingNewCluster || st.RaftDamage != "" ||
				!st.RaftMember {
				t.Errorf("on disk: %+v, %v", st, err)
			}
			if found, err := raft.Salvage(m.settings.Path(datadir.Raft), m.seal); err != nil ||
				found.Store.View().Node(m.member.identity.NodeID()).ControlAddr != "127.0.0.1:8" {
				t.Errorf("the new state: %v", err)
			}
		})
	}
}

// If a crash has interrupted forcing a new cluster, and forcing is impossible now, the node still starts, without
// running its manager.
func TestForcedNewClusterImpossibleAfterCrash(t *testing.T) {
	m := lostManager(t)
	if err := errors.Join(m.member.setForcingNewCluster(true),
		os.WriteFile(m.settings.Path(datadir.Raft, "raft.db"), []byte("no log"), 0o600),
		os.RemoveAll(m.settings.Path(datadir.Raft, "snapshots"))); err != nil {
		t.Fatal(err)
	}
	m = restarted(t, m.settings)
	if err := m.forceNewClusterAtStart(t.Context(), true, refuseLoss); err == nil {
		t.Error("a user who asks for it is not told")
	}
	err := m.forceNewClusterAtStart(t.Context(), false, refuseLoss)
	if err != nil || m.member.raftDamage() == nil {
		t.Errorf("start: %v, stands aside for %v", err, m.member.raftDamage())
	}
}

func TestForcedClusterBeginsGeneration(t *testing.T) {
	restored := &state.Cluster{ID: "swarm", Level: state.Level}
	restored.BeginGeneration("", time.Now())

	for name, cluster := range map[string]*state.Cluster{
		"a swarm that was never restored": {ID: "swarm", Level: state.Level},
		"one of an earlier level":         {ID: "swarm", Level: state.Oldest - 1},
		"a restored one":                  restored,
	} {
		store := state.New()
		err := store.Apply(1, state.Batch{Ops: []state.Op{{Action: state.Create, Object: cluster}}})
		if err != nil {
			t.Fatal(err)
		}

		before := store.View().Cluster().Generation()
		ops := withForcedGeneration(store.View(), nil)
		if len(ops) != 1 || ops[0].Object.(*state.Cluster).Generation() <= before {
			t.Errorf("%s gets the changes %+v, want a generation after %q", name, ops, before)
		}
	}
}
