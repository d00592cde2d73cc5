package raft

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

// The swarm's spec sets when snapshots are written, and how many are kept; a running manager applies changes.
func TestSettings(t *testing.T) {
	t.Parallel()
	r := newTestRaft(t)
	r.cfg.Dir = filepath.Join(t.TempDir(), "raft")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- r.Run(ctx) }()
	<-r.Ready()
	// propose tries until there is a leader.
	propose := func(b state.Batch) {
		t.Helper()
		for {
			// An earlier attempt may have succeeded.
			if _, err := r.Propose(ctx, b); err == nil || errors.Is(err, state.ErrExists) ||
				errors.Is(err, state.ErrSequence) {
				return
			} else if ctx.Err() != nil {
				t.Fatal(err)
			}
			_ = ctxtime.Sleep(ctx, 5*time.Millisecond)
		}
	}
	entries := 0
	op := state.Op{Action: state.Create}
	for _, want := range []int{5, 2} {
		old := uint64(want - 1)
		op.Object = &state.Cluster{
			ID: "swarm",
			Spec: swarm.Spec{
				Raft: swarm.RaftConfig{
					SnapshotInterval:           100 + old,
					LogEntriesForSlowFollowers: 50 + old,
					KeepOldSnapshots:           &old,
				},
			},
		}
		propose(state.Batch{Ops: []state.Op{op}})
		op = state.Op{Action: state.Update, Expected: r.cfg.Store.View().Cluster().Modified}
		for {
			entries++
			propose(nodeBatch(fmt.Sprintf("n%d", entries)))
			if err := r.Snapshot(ctx); err != nil {
				t.Fatal(err)
			}
			now := r.node.ReloadableConfig()
			kept, err := os.ReadDir(filepath.Join(r.cfg.Dir, snapshotDir))
			if err != nil {
				t.Fatal(err)
			}
			if len(kept) == want && now.SnapshotThreshold == 100+old && now.TrailingLogs == 50+old {
				break
			}
			if ctx.Err() != nil || entries > 1000 {
				t.Fatalf("%d snapshots, not %d; %+v", len(kept), want, now)
			}
		}
	}
	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}
