package manager

import (
	"context"
	"errors"
	"log/slog"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

// council is raft as a manager that does not lead sees it, and the leader that it asks.
type council struct {
	raftNode
	members []state.Member
	asked   int
}

func (c *council) Members() []state.Member { return c.members }
func (c *council) IsLeader() bool          { return false }

// Call implements Caller. The first leader ends between taking a manager in and giving it a vote.
func (c *council) Call(_ context.Context, _, _ string, in, _ any) error {
	c.asked++
	c.members = []state.Member{{ID: "b", Addr: in.(joinRaftRequest).Addr, Voter: c.asked > 1}}
	if c.asked == 1 {
		return errors.New("leadership lost")
	}
	return nil
}

// A manager that a leader took in, and could not give a vote any more, asks the next one for it.
func TestVoteIsAskedForAgain(t *testing.T) {
	const addr = "10.0.0.2:2377"
	leaders := func() []string { return []string{"10.0.0.1:2377"} }
	for name, c := range map[string]*council{
		"while it enters":  {},
		"after it entered": {asked: 1, members: []state.Member{{ID: "b", Addr: addr}}},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				m := &Cluster{nodeID: "b", raft: c, store: state.New(), log: slog.New(slog.DiscardHandler)}
				ctx, cancel := context.WithTimeout(t.Context(), 10*memberCheckEvery)
				defer cancel()
				look := m.keepInRaft
				if len(c.members) == 0 {
					look = m.joinRaft
				}
				if err := look(ctx, c, leaders, addr); err != nil {
					t.Fatal(err)
				}
				if c.asked != 2 || !c.members[0].Voter {
					t.Errorf("asked %d times; raft has %+v", c.asked, c.members)
				}
			})
		})
	}
}
