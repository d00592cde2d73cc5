package raft_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/raft/rafttest"
)

func TestMembers(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		c := rafttest.NewCluster(t, 3, nil)
		if n := len(c.Leader().Raft.Members()); n != 3 {
			t.Fatalf("%d members", n)
		}
		add := func(id, addr string, limit time.Duration) func(*raft.Raft) error {
			return func(r *raft.Raft) error {
				ctx, cancel := context.WithTimeout(t.Context(), limit)
				defer cancel()
				return r.AddManager(ctx, id, addr)
			}
		}
		if err := onLeader(c, "same address", add("other", c.Managers[1].Addr, time.Minute)); err == nil {
			t.Error("two managers at one address")
		}
		if err := onLeader(c, "ghost", add("ghost", "10.99.0.99:2377", time.Second)); err == nil {
			t.Error("a manager that does not answer was added")
		}
		if n := len(c.Leader().Raft.Members()); n != 3 {
			t.Errorf("%d members after a failed add", n)
		}
		leader := c.Leader()
		var out *rafttest.Manager
		for _, m := range c.Managers {
			if m != leader {
				out = m
			}
		}
		remove := func(id string) func(*raft.Raft) error {
			return func(r *raft.Raft) error { return r.RemoveManager(t.Context(), id) }
		}
		for range 2 { // the second time there is nothing to remove
			if err := onLeader(c, "remove", remove(out.ID)); err != nil {
				t.Fatal(err)
			}
		}
		if err := onLeader(c, "remove the leader", remove(leader.ID)); err != nil {
			t.Fatalf("remove the leader: %v", err)
		}
		if now := c.Leader(); now == leader || now == out {
			t.Errorf("%s leads", now.ID)
		}
	})
}

func TestTransferLeadership(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		c := rafttest.NewCluster(t, 3, nil)
		c.Eventually("transfer", func() error {
			old := c.Leader()
			if err := old.Raft.TransferLeadership(t.Context()); err != nil {
				return err
			}
			if c.Leader() == old {
				return errors.New("same leader")
			}
			return nil
		})
	})
}
