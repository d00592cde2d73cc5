package raft

import (
	"io"
	"log/slog"
	"net"
	"testing"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

// silentLayer is silentStream for hashicorp/raft itself.
type silentLayer struct{ silentStream }

func (silentLayer) Dial(hraft.ServerAddress, time.Duration) (net.Conn, error) {
	return nil, net.ErrClosed
}

// Managers may take over each other's addresses. A vote counts for the candidate that got it, not for another one with
// the same address in the same term.
func TestOneVoteForEachTerm(t *testing.T) {
	t.Parallel()
	closed := make(chan struct{})
	inner := hraft.NewNetworkTransport(silentLayer{silentStream{closed: closed}}, 1, time.Second, io.Discard)
	trans := newTransport(inner, &stableStore{}, closed)
	cfg := hraft.DefaultConfig()
	cfg.LocalID, cfg.Logger = "b", newLogger(slog.New(slog.DiscardHandler))
	cfg.HeartbeatTimeout, cfg.ElectionTimeout = time.Hour, time.Hour // it does not stand itself
	store, snaps := hraft.NewInmemStore(), hraft.NewDiscardSnapshotStore()
	three := hraft.Configuration{
		Servers: []hraft.Server{
			{ID: "a", Address: "one:1"},
			{ID: "b", Address: "two:1"},
			{ID: "c", Address: "three:1"},
		},
	}
	if err := hraft.BootstrapCluster(cfg, store, store, snaps, trans, three); err != nil {
		t.Fatal(err)
	}
	node, err := hraft.NewRaft(cfg, &hraft.MockFSM{}, store, store, snaps, trans)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := node.Shutdown().Error(); err != nil {
			t.Error(err)
		}
		_ = inner.Close()
	}()
	trans.node.Store(node)
	for i, ask := range []struct {
		id, addr string
		term     uint64
		want     bool
	}{{"a", "one:1", 5, true}, {"a", "one:1", 5, true}, {"c", "one:1", 5, false}, {"c", "one:1", 6, true},
		{"a", "one:1", 6, false}} {
		answer := make(chan hraft.RPCResponse, 1)
		rpc := hraft.RPC{RespChan: answer, Command: &hraft.RequestVoteRequest{
			ProtocolVersion: hraft.ProtocolVersionMax,
			ID:              []byte(ask.id),
			Addr:            []byte(ask.addr),
			Term:            ask.term, LastLogIndex: 10, LastLogTerm: 4,
		}}
		trans.admit(rpc)
		trans.requests <- rpc
		if got := (<-answer).Response.(*hraft.RequestVoteResponse).Granted; got != ask.want {
			t.Errorf("%d: %s at %s gets a vote in term %d: %t", i, ask.id, ask.addr, ask.term, got)
		}
	}
}

// hashicorp/raft may return to an older term for a moment. The term on disk must not, or the next start would find a
// vote that is newer than the term.
func TestTermNeverGoesBack(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	open := func() *sealedDisk {
		t.Helper()
		d, err := openDisk(dir, plainSealer{}, nil, newLogger(newTestRaft(t).log))
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	d := open()
	for _, set := range []struct {
		key string
		v   uint64
	}{{keyTerm, 3}, {keyTerm, 4}, {keyVoteTerm, 4}} {
		if err := d.stable.SetUint64([]byte(set.key), set.v); err != nil {
			t.Fatal(err)
		}
	}
	if err := d.stable.Set([]byte(keyCandidate), []byte("a")); err != nil {
		t.Fatal(err)
	}
	if err := d.stable.SetUint64([]byte(keyTerm), 3); err != nil {
		t.Fatal(err)
	}
	if err := d.close(); err != nil {
		t.Fatal(err)
	}
	d = open()
	if term, err := d.stable.GetUint64([]byte(keyTerm)); err != nil || term != 4 {
		t.Errorf("term %d, %v", term, err)
	}
	if err := d.close(); err != nil {
		t.Error(err)
	}
}

func TestNoPreVoteWhileVoting(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		mem := hraft.NewInmemStore()
		store := newSafeStore(disk{logs: mem, stable: mem})
		store.beforeWrite = func() { <-time.After(time.Second) }
		check := voterCheck{stable: newStableStore(store, plainSealer{}, newFailStop(), "")}
		check.stable.now.term = 1
		go func() { _ = check.stable.SetUint64([]byte(keyTerm), 2) }()
		for i, want := range []uint64{0, 0, 2} { // during the write, just after it, and later
			<-time.After(700 * time.Millisecond)
			req := &hraft.RequestPreVoteRequest{Term: 2}
			check.admit(hraft.RPC{Command: req})
			if req.Term != want {
				t.Errorf("request %d is for term %d, want %d", i, req.Term, want)
			}
		}
	})
}
