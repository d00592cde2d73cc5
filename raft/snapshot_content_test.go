package raft

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

func clusterAt(level int) state.Batch {
	c := &state.Cluster{ID: "swarm", Level: level}
	c.Spec.Raft.LogEntriesForSlowFollowers = usualTrailing
	return state.Batch{Ops: []state.Op{{Action: state.Create, Object: c}}}
}

// Snapshots are compressed, apart from their first line. Those that earlier releases have stored are plain.
func TestSnapshotContent(t *testing.T) {
	store := state.New()
	noError(t, store.Apply(1, clusterAt(state.Level)))
	for i := range uint64(500) {
		noError(t, store.Apply(i+2, nodeBatch(fmt.Sprint("n", i))))
	}

	var plain, compressed bytes.Buffer
	noError(t, store.View().Snapshot(&plain))
	size, err := persist(store.View(), &compressed)
	noError(t, err)
	head, _, _ := bytes.Cut(plain.Bytes(), []byte("\n"))
	isCompressed := bytes.HasPrefix(compressed.Bytes(), head) && compressed.Len() < plain.Len()/compression
	if !isCompressed || size != int64(plain.Len()) {
		t.Errorf("%d bytes are counted as %d, and stored in %d", plain.Len(), size, compressed.Len())
	}

	for form, stored := range map[string][]byte{"plain": plain.Bytes(), "compressed": compressed.Bytes()} {
		var read bytes.Buffer
		noError(t, restore(state.New(), bytes.NewReader(stored), &read))
		if !bytes.Equal(read.Bytes(), plain.Bytes()) {
			t.Errorf("%s: the content has changed", form)
		}
		for _, end := range []int{0, len(head), len(head) + 3, len(stored) / 2, len(stored) - 8} {
			if restore(state.New(), bytes.NewReader(stored[:end]), io.Discard) == nil {
				t.Errorf("%s: the first %d bytes were accepted", form, end)
			}
		}
	}
}

// Large entries do not fill the log up to its number of entries.
func TestLogIsTrimmedBySize(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		r := newTestRaft(t)
		r.cfg.Dir = filepath.Join(t.TempDir(), "raft")
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- r.Run(ctx) }()
		defer func() {
			stop()
			noError(t, <-ended)
		}()
		<-time.After(time.Minute)
		_, err := r.Propose(ctx, clusterAt(state.Level))
		noError(t, err)
		const size, bursts = trailingBytes / 16, 4
		for range bursts {
			for range minBurst + 2 {
				b := nodeBatch("n") // all but the first are refused, and stay in the log
				b.Ops[0].Object.(*state.Node).Spec.Name = strings.Repeat("x", size)
				_, _ = r.Propose(ctx, b)
			}
			<-time.After(time.Minute)
		}
		first, err := r.logs.FirstIndex()
		noError(t, err)
		if kept := r.node.LastIndex() + 1 - first; kept < 15 || kept > 16+inFlight {
			t.Errorf("the log has %d entries of %d bytes", kept, size)
		}
	})
}
