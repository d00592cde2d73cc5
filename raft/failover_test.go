package raft_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/raft/rafttest"
)

// recordCounter is a slog.Handler that counts the records with a certain text.
type recordCounter struct {
	slog.Handler
	text string
	seen *atomic.Int32
}

func (s recordCounter) Enabled(context.Context, slog.Level) bool { return true }
func (s recordCounter) WithAttrs([]slog.Attr) slog.Handler       { return s }
func (s recordCounter) Handle(_ context.Context, r slog.Record) error {
	if strings.Contains(r.Message, s.text) {
		s.seen.Add(1)
	}
	return nil
}

// A leader whose process has ended is replaced long before the timeout (8 s here), because the followers notice that
// nothing listens at its address.
func TestDeadLeaderIsReplacedAtOnce(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		spot := recordCounter{text: "the leader is dead", seen: new(atomic.Int32)}
		c := rafttest.NewCluster(t, 3, func(cfg *raft.Config) {
			cfg.HeartbeatTimeout, cfg.ElectionTimeout = 8*time.Second, 8*time.Second
			cfg.Logger = slog.New(spot)
		})
		c.Propose(create("n1"))
		old := c.Leader()
		for _, m := range c.Managers {
			sees(t, m, "n1")
		}
		if err := c.Kill(c.Index(old)); err != nil {
			t.Fatal(err)
		}
		c.Propose(create("n2"))
		if spot.seen.Load() == 0 {
			t.Error("the next leader came by the timeout")
		}
	})
}

// A leader dies right after it has made a member a voter, before all managers have that entry. Managers without the
// entry must vote for that member nevertheless.
func TestVoteForNewVoter(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		c := rafttest.NewCluster(t, 2, func(cfg *raft.Config) {
			cfg.HeartbeatTimeout, cfg.ElectionTimeout = 8*time.Second, 8*time.Second
		})
		leader := c.Leader()
		behind := c.Managers[1-c.Index(leader)]
		next := c.Add()
		c.Net.Cut(leader.Addr, next.Addr) // it gets its vote when it answers
		added := make(chan error, 1)
		go func() { added <- leader.Raft.AddManager(t.Context(), next.ID, next.Addr) }()
		rafttest.Eventually(t, "all others know of it", func() error {
			if n := len(behind.Raft.Members()); n != 3 {
				return fmt.Errorf("%d members", n)
			}
			return nil
		})
		c.Propose(create("n0")) // so the leader has heard that, too
		c.Net.Cut(leader.Addr, behind.Addr)
		c.Net.Heal(leader.Addr, next.Addr)
		if err := <-added; err != nil {
			t.Fatal(err)
		}
		for _, m := range behind.Raft.Members() {
			if m.ID == next.ID && m.Voter {
				t.Fatal("it knows of the new vote")
			}
		}
		if err := c.Kill(c.Index(leader)); err != nil {
			t.Fatal(err)
		}
		c.Propose(create("n1"))
		sees(t, behind, "n1")
	})
}

// A caller whose batch was in progress when the leadership moved is told whether it was committed.
func TestOutcomeAfterLeadershipMoved(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		c := rafttest.NewCluster(t, 3, nil)
		c.Propose(create("n1"))
		old := c.Leader()
		for _, m := range c.Managers {
			sees(t, m, "n1")
		}
		c.Net.Isolate(old.Addr)
		lost := make(chan error, 1)
		go func() {
			_, err := old.Raft.Propose(context.Background(), create("lost"))
			lost <- err
		}()
		rafttest.Eventually(t, "the end of the old leadership", func() error {
			if old.Raft.IsLeader() && len(lost) == 0 {
				return fmt.Errorf("it still leads")
			}
			return nil
		})
		c.Propose(create("n2")) // by the next leader, at the index of "lost"
		c.Net.Rejoin(old.Addr)
		if err := <-lost; !leadershipMoved(err) {
			t.Errorf("a batch that the next leader did not have: %v", err)
		}
		sees(t, old, "n2")
		for _, m := range c.Managers {
			if m.Store.View().Node("lost") != nil {
				t.Errorf("%s has it", m.ID)
			}
		}
	})
}
