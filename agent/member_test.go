package agent

import (
	"log/slog"
	"os"
	"testing"

	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/raft"
)

// After a demotion nothing is left of the manager's state, copies that were put aside included, and the node's file no
// longer says that it is in the quorum.
func TestRemoveManagerState(t *testing.T) {
	s := config.Settings{DataDir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)}
	if err := os.MkdirAll(s.Path(datadir.Raft, "snapshots"), 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := raft.Discard(s.Path(datadir.Raft)); err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(s.Path(datadir.Raft), 0o700); err != nil {
		t.Fatal(err)
	}
	m := &member{settings: s, RaftMember: true, RaftDamage: "damaged"}
	if err := m.removeManagerState(); err != nil {
		t.Fatal(err)
	}
	old, err := config.Load(s.DataDir)
	if err != nil || old.RaftMember || old.RaftDamage != "" {
		t.Errorf("on disk: %+v, %v", old, err)
	}
	left, err := os.ReadDir(s.DataDir)
	if err != nil || len(left) != 1 {
		t.Errorf("in the directory: %v, %v", left, err)
	}
}
