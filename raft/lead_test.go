package raft_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/raft/rafttest"
)

// term records the calls of the function given to Lead on one manager.
type term struct {
	mu      sync.Mutex
	terms   []uint64
	running int
	causes  []error
	fail    error
}

func (x *term) run(ctx context.Context, n uint64) error {
	x.mu.Lock()
	x.terms = append(x.terms, n)
	x.running++
	overlap := x.running > 1
	fail := x.fail
	x.mu.Unlock()
	if overlap {
		panic("two terms at once")
	}
	if fail == nil {
		<-ctx.Done()
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.running--
	x.causes = append(x.causes, context.Cause(ctx))
	return fail
}

func (x *term) count() int {
	x.mu.Lock()
	defer x.mu.Unlock()
	return len(x.terms)
}

func (x *term) wait(t *testing.T, n int) {
	t.Helper()
	rafttest.Eventually(t, "a term", func() error {
		if got := x.count(); got < n {
			return fmt.Errorf("%d terms so far", got)
		}
		return nil
	})
}

func lead(t *testing.T, m *rafttest.Manager, x *term) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- m.Raft.Lead(ctx, x.run) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil && !errors.Is(err, raft.ErrStopped) {
			t.Errorf("Lead: %v", err)
		}
	})
}

// led waits until the function given to Lead runs on a leader, and returns its term.
func led(c *rafttest.Cluster, terms map[*rafttest.Manager]*term) (leader *rafttest.Manager) {
	c.Eventually("a leader's term", func() error {
		leader = c.Leader()
		if terms[leader].count() == 0 {
			return fmt.Errorf("%s leads, and has none", leader.ID)
		}
		return nil
	})
	return leader
}

func TestLead(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		c := rafttest.NewCluster(t, 3, nil)
		c.Propose(create("n1"))
		terms := map[*rafttest.Manager]*term{}
		for _, m := range c.Managers {
			terms[m] = &term{}
			lead(t, m, terms[m])
		}
		old := led(c, terms)
		c.Net.Isolate(old.Addr)
		next := led(c, terms)
		if next.Store.View().Node("n1") == nil {
			t.Error("led before all was applied")
		}
		rafttest.Eventually(t, "the old term ends", func() error {
			x := terms[old]
			x.mu.Lock()
			defer x.mu.Unlock()
			if x.running != 0 {
				return errors.New("still running")
			}
			if !errors.Is(x.causes[0], raft.ErrLeadershipLost) {
				return fmt.Errorf("cause %w", x.causes[0])
			}
			return nil
		})
		c.Net.Rejoin(old.Addr)
	})
}

func TestLeadErrorGivesLeadershipUp(t *testing.T) {
	t.Parallel()
	c := rafttest.NewCluster(t, 3, nil)
	terms := map[*rafttest.Manager]*term{}
	for _, m := range c.Managers {
		terms[m] = &term{fail: errors.New("loop broke")}
		lead(t, m, terms[m])
	}
	rafttest.Eventually(t, "another leader", func() error {
		leaders := 0
		for _, x := range terms {
			leaders += min(x.count(), 1)
		}
		if leaders < 2 {
			return fmt.Errorf("%d managers have led", leaders)
		}
		return nil
	})
}

func TestLeadErrorWithoutOthersRunsAgain(t *testing.T) {
	t.Parallel()
	c := rafttest.NewCluster(t, 1, nil)
	bad := &term{fail: errors.New("loop broke")}
	lead(t, c.Leader(), bad)
	bad.wait(t, 2)
}

func TestServes(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		c := rafttest.NewCluster(t, 3, nil)
		terms := map[*rafttest.Manager]*term{}
		for _, m := range c.Managers {
			terms[m] = &term{}
			lead(t, m, terms[m])
		}
		var old *rafttest.Manager
		c.Eventually("a leader that has caught up serves", func() error {
			old = led(c, terms)
			if !old.Raft.Serves() {
				return fmt.Errorf("%s does not", old.ID)
			}
			return nil
		})
		c.Net.Isolate(old.Addr)
		rafttest.Eventually(t, "the end of the term", func() error {
			if old.Raft.Serves() {
				return errors.New("still serves")
			}
			return nil
		})
		c.Net.Rejoin(old.Addr)
	})
}
