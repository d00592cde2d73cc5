package sched

import (
	"context"
	"fmt"
	"testing"

	"github.com/meshswarm/meshswarm/state"
)

// TestCommitQueue: a loop that reads no commits for a long time misses none, though a watch that is not read would have
// ended.
func TestCommitQueue(t *testing.T) {
	const batches, size = 350, 200 // more changes than a watch may be behind
	store := state.New()
	view, watch := store.ViewAndWatch()
	defer watch.Close()
	ctx, cancel := context.WithCancel(t.Context())
	in, done := newCommitQueue(), make(chan error, 1)
	go func() { done <- in.fill(ctx, watch) }()
	for n := range batches {
		ops := make([]state.Op, size)
		for i := range ops {
			ops[i] = state.Op{Action: state.Create,
				Object: &state.Task{ID: fmt.Sprintf("t%d-%d", n, i), ServiceID: "web", Slot: n*size + i + 1}}
		}
		if err := store.Apply(view.Index()+uint64(n)+1, state.Batch{Ops: ops, Time: epoch}); err != nil {
			t.Fatal(err)
		}
		select {
		case <-in.ready:
		case err := <-done:
			t.Fatalf("after %d batches: %v", n, err)
		}
	}
	changes := 0
	for _, c := range in.take() {
		changes += len(c.Changes)
	}
	if changes != batches*size {
		t.Errorf("%d changes, want %d", changes, batches*size)
	}
	cancel()
	<-done
}
