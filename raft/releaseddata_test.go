package raft_test

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/releaseddatatest"
	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/raft/rafttest"
	"github.com/meshswarm/meshswarm/state"
)

// This version reads every object from the directory of a released version, and also writes every one of them.
func TestReleasedData(t *testing.T) {
	releaseddatatest.Each(t, func(t *testing.T, f *releaseddatatest.DataDir) {
		if !f.Manager {
			return // a worker has no state
		}
		dir, sealer := filepath.Join(f.Dir, "raft"), f.Sealer(t)
		salvage := func(when string) {
			t.Helper()
			found, err := raft.Salvage(dir, sealer)
			if err != nil || found.Damage != nil || found.Lost != 0 {
				t.Fatalf("salvage %s: %v, damage %v, %d entries lost", when, err, found.Damage, found.Lost)
			}
			releaseddatatest.CompareState(t, f, found.Store.View().ByIDPrefix)
			if t.Failed() {
				t.FailNow()
			}
		}
		salvage("what the released version wrote")

		const addr = "10.99.0.1:2377" // another address than before
		store := state.New()
		r, err := raft.New(raft.Config{
			NodeID: f.Identity.NodeID, Addr: addr, Dir: dir, Store: store, Stream: rafttest.NewNetwork().Listen(addr),
			Sealer: sealer,
		})
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- r.Run(ctx) }()
		defer stop()
		rafttest.Eventually(t, "the manager leads", func() error { return r.Verify(ctx) })
		releaseddatatest.CompareState(t, f, store.View().ByIDPrefix)

		// It continues to write, and also writes everything to a new store.
		object := create("new").Ops[0].Object
		for _, action := range []state.Action{state.Create, state.Delete} {
			batch := state.Batch{Time: time.Now(), Ops: []state.Op{{Action: action, Object: object}}}
			if _, err := r.Propose(ctx, batch); err != nil {
				t.Fatalf("%s: %v", action, err)
			}
		}
		stop()
		if err := <-ended; err != nil {
			t.Fatal(err)
		}
		salvage("what today's manager left")
		if err := store.Apply(raft.NextEpoch(store.Index()), state.Batch{Time: time.Now()}); err != nil {
			t.Fatal(err)
		}
		if err := raft.Reinitialize(raft.SoleManager{NodeID: f.Identity.NodeID, Addr: addr, Dir: dir, Sealer: sealer},
			store); err != nil {
			t.Fatal(err)
		}
		salvage("a snapshot of today")
	})
}
