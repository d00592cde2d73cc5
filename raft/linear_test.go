package raft_test

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/raft/rafttest"
	"github.com/meshswarm/meshswarm/state"
)

var (
	linearSeeds = flag.Int("seeds", 4, "runs of TestLinearizable")
	linearFirst = flag.Uint64("seed", 0, "first seed of TestLinearizable; 0: 1, or by the clock in make test-long")
)

// TestLinearizable: clients read and change a few names through all managers, while leaders are killed, isolated and
// made to transfer their leadership. The answers must be linearizable, and afterwards all managers must have the same
// state.
func TestLinearizable(t *testing.T) {
	t.Parallel()
	first := cmp.Or(*linearFirst, 1)
	if *linearFirst == 0 && skiptest.Thorough() {
		first = uint64(time.Now().UnixNano())
	}
	for i := range *linearSeeds {
		t.Run(fmt.Sprint(first+uint64(i)), func(t *testing.T) {
			t.Parallel()
			testLinearizable(t, first+uint64(i))
		})
	}
}

const (
	linearClients = 6
	linearKeys    = 3
	linearTime    = 4 * time.Second
)

func testLinearizable(t *testing.T, seed uint64) {
	size, timeout := 3+2*int(seed%2), rafttest.Timeout(200*time.Millisecond)
	c := rafttest.NewCluster(t, size, func(cfg *raft.Config) {
		cfg.HeartbeatTimeout, cfg.ElectionTimeout = timeout, timeout
		cfg.SnapshotThreshold = 64
	})
	for i := range size {
		serve(t, c, i)
	}
	h := rafttest.NewHistory()
	ctx, stop := context.WithTimeout(t.Context(), linearTime)
	defer stop()
	var clients sync.WaitGroup
	for id := range linearClients {
		clients.Go(func() {
			cl := &client{id: id, c: c, h: h, rng: rand.New(rand.NewPCG(seed, uint64(id)))}
			for ctx.Err() == nil {
				cl.step()
			}
		})
	}
	injectFaults(ctx, t, c, rand.New(rand.NewPCG(seed, 1000)))
	clients.Wait()
	h.Check(t)
	t.Logf("%d managers, %d answers", size, h.Len())
	checkSameState(t, c)
}

// serve keeps Lead running on a manager, because a leader answers clients only while its Lead runs.
func serve(t *testing.T, c *rafttest.Cluster, i int) {
	r := c.Running(i).Raft
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = r.Lead(ctx, func(ctx context.Context, _ uint64) error { <-ctx.Done(); return nil })
	}()
	t.Cleanup(func() { cancel(); <-done })
}

// injectFaults injects one fault after another, and repairs each of them.
func injectFaults(ctx context.Context, t *testing.T, c *rafttest.Cluster, rng *rand.Rand) {
	wait := func(most time.Duration) {
		select {
		case <-ctx.Done():
		case <-time.After(time.Duration(rng.Int64N(int64(most)))):
		}
	}
	for ctx.Err() == nil {
		wait(300 * time.Millisecond)
		victim := rng.IntN(len(c.Managers))
		for i := range c.Managers { // mostly the leader
			if rng.IntN(4) > 0 && c.Running(i).Raft.IsLeader() {
				victim = i
			}
		}
		m := c.Managers[victim]
		switch rng.IntN(5) {
		case 0: // killed, and started again
			c.Net.Isolate(m.Addr)
			_ = c.Kill(victim)
			c.Net.Rejoin(m.Addr)
			wait(600 * time.Millisecond)
			c.Start(victim)
			serve(t, c, victim)
		case 1: // isolated; packets in flight arrive later
			c.Net.Isolate(m.Addr)
			wait(800 * time.Millisecond)
			c.Net.Rejoin(m.Addr)
		case 2: // one link fails
			other := c.Managers[(victim+1)%len(c.Managers)]
			c.Net.Cut(m.Addr, other.Addr)
			wait(600 * time.Millisecond)
			c.Net.Heal(m.Addr, other.Addr)
		case 3:
			_ = c.Running(victim).Raft.TransferLeadership(ctx)
		case 4: // isolated for a moment
			c.Net.Isolate(m.Addr)
			wait(60 * time.Millisecond)
			c.Net.Rejoin(m.Addr)
		}
	}
}

// checkSameState waits until all managers have applied the same log, and compares their states.
func checkSameState(t *testing.T, c *rafttest.Cluster) {
	t.Helper()
	index := c.Propose(create("last"))
	want := ""
	for _, m := range c.Managers {
		rafttest.Eventually(t, m.ID+" has everything", func() error {
			if now := m.Store.Index(); now != index {
				return fmt.Errorf("at index %d of %d", now, index)
			}
			return nil
		})
		got := snapshotOf(t, m.Store)
		if want == "" {
			want = got
		}
		if got != want {
			t.Errorf("%s has another state:\n%s\nthe first one:\n%s", m.ID, got, want)
		}
	}
}

// client is a client that calls any manager. It writes configs: the name is the key, the ID is the value.
type client struct {
	id  int
	n   int
	c   *rafttest.Cluster
	h   *rafttest.History
	rng *rand.Rand
	// seen is the config that the last read returned.
	seen *state.Config
}

// leader returns the manager to which the API would forward this client's requests, and false if there is none.
func (cl *client) leader() (m rafttest.Manager, ok bool) {
	at := cl.rng.IntN(len(cl.c.Managers))
	for range 50 {
		m := cl.c.Running(at)
		if m.Raft.Serves() {
			return m, true
		}
		if id, _ := m.Raft.Leader(); id != "" {
			for i := range cl.c.Managers {
				if m := cl.c.Running(i); m.ID == id && m.Raft.Serves() {
					return m, true
				}
			}
		}
		<-time.After(10 * time.Millisecond)
	}
	return m, false
}

func (cl *client) step() {
	m, ok := cl.leader()
	if !ok {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	name := fmt.Sprintf("k%d", cl.rng.IntN(linearKeys))
	cl.h.Read(cl.id, name, func() (string, bool) {
		if m.Raft.Verify(ctx) != nil {
			return "", false
		}
		cl.seen = m.Store.View().ConfigByName(name)
		return idOf(cl.seen), true
	})
	if cl.rng.IntN(2) == 0 {
		return
	}
	if other, ok := cl.leader(); ok { // the change may go through another manager than the read
		m = other
	}
	cl.n++
	next := &state.Config{
		ID:   fmt.Sprintf("c%d-%d", cl.id, cl.n),
		Spec: swarm.ConfigSpec{Annotations: swarm.Annotations{Name: name}},
	}
	var ops []state.Op
	from, to := "", ""
	if cl.seen != nil && cl.seen.Spec.Name == name {
		from = cl.seen.ID
		ops = append(ops, state.Op{Action: state.Delete, Object: cl.seen, Expected: cl.seen.Modified})
	}
	if from == "" || cl.rng.IntN(2) == 0 {
		to = next.ID
		ops = append(ops, state.Op{Action: state.Create, Object: next})
	}
	cl.h.Change(cl.id, name, from, to, func() rafttest.Outcome {
		_, err := m.Raft.Propose(ctx, state.Batch{Time: time.Unix(1700000000, 0), Ops: ops})
		return outcomeOf(err)
	})
}

func idOf(c *state.Config) string {
	if c == nil {
		return ""
	}
	return c.ID
}

func outcomeOf(err error) rafttest.Outcome {
	switch {
	case err == nil:
		return rafttest.Done
	case errors.Is(err, state.ErrSequence), errors.Is(err, state.ErrNameConflict), errors.Is(err, state.ErrNotFound):
		return rafttest.Refused
	case errors.Is(err, state.ErrNotLeader), errors.Is(err, raft.ErrBusy):
		return rafttest.Never
	}
	return rafttest.Open
}
