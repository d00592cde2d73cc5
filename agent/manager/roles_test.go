package manager

import (
	"errors"
	"slices"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/state"
)

const manages, works = swarm.NodeRoleManager, swarm.NodeRoleWorker

// Nodes become managers and workers again, several at once, the leader among them.
func TestRolesChange(t *testing.T) {
	t.Parallel()
	c := newTestManagers(t, 4)
	c.want(manages, "node2", "node3")
	c.managed("node1", "node2", "node3")
	c.want(works, "node1")
	c.want(manages, "node4")
	c.managed("node2", "node3", "node4")
	c.want(works, "node2", "node3")
	c.managed("node4")
	c.want(manages, "node1")
	c.managed("node1", "node4")
}

// Whatever step of a demotion a leader was at when it died, the next one brings it to an end.
func TestDemotionHalfWay(t *testing.T) {
	t.Parallel()
	for name, at := range map[string]struct {
		change func(*state.Node)
		out    bool // of raft already
		want   []string
	}{
		"marked": {
			func(n *state.Node) { n.Spec.Role, n.Former = works, true }, false, []string{"node1", "node2"},
		},
		"out of raft": {
			func(n *state.Node) { n.Spec.Role, n.Former = works, true }, true, []string{"node1", "node2"},
		},
		"marked, and wanted again": {
			func(n *state.Node) { n.Former = true }, false, []string{"node1", "node2", "node3"},
		},
		"out of raft, and wanted again": {
			func(n *state.Node) { n.Former = true }, true, []string{"node1", "node2", "node3"},
		},
		"promoted, and not wanted again": {
			func(n *state.Node) { n.Spec.Role = works }, false, []string{"node1", "node2"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newTestManagers(t, 3)
			c.want(manages, "node2", "node3")
			c.managed("node1", "node2", "node3")
			c.eventually("half of it", func() error {
				m := c.leader()
				if m == nil {
					return errors.New("nobody leads")
				}
				if at.out {
					if err := m.raft.RemoveManager(t.Context(), "node3"); err != nil &&
						!errors.Is(err, raft.ErrLastManager) {
						return err
					}
				}
				old := m.store.View().Node("node3")
				n := old.Clone()
				at.change(n)
				_, err := m.raft.Propose(t.Context(),
					state.Batch{Ops: []state.Op{{Action: state.Update, Object: n, Expected: old.Modified}}})
				return err
			})
			c.managed(at.want...)
		})
	}
}

// A manager that was demoted while it was away is a worker when it comes back, without its state; one that is to be a
// manager again by then becomes a worker first.
func TestDemotedWhileAway(t *testing.T) {
	t.Parallel()
	for name, again := range map[string]bool{"a worker": false, "a manager again": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newTestManagers(t, 3)
			c.want(manages, "node2", "node3")
			c.managed("node1", "node2", "node3")
			away := c.nodes[2]
			away.kill()
			c.want(works, "node3")
			c.becomes("node3", works)
			if !raft.Exists(away.dir) {
				t.Fatal("it has no old state that could do harm")
			}
			if again {
				c.want(manages, "node3")
			}
			if n := c.becomes("node3", works); !n.Former {
				t.Error("while it is away it has no past")
			}
			away.start()
			if again {
				c.managed("node1", "node2", "node3")
				return
			}
			c.eventually("the end of its state as a manager", func() error {
				if raft.Exists(away.dir) {
					return errors.New("it is still there")
				}
				return nil
			})
			c.managed("node1", "node2")
		})
	}
}

// A demotion that meets an election is the next leader's.
func TestDemotionMeetsElection(t *testing.T) {
	t.Parallel()
	c := newTestManagers(t, 4)
	c.want(manages, "node2", "node3", "node4")
	c.managed("node1", "node2", "node3", "node4")
	var leader *testManager
	c.eventually("a leader", func() error {
		m := c.leader()
		if m == nil {
			return errors.New("nobody leads")
		}
		leader = c.nodes[slices.IndexFunc(c.nodes, func(w *testManager) bool { return w.id == m.nodeID })]
		return nil
	})
	rest := []string{"node1", "node2", "node3", "node4"}
	demoted := rest[0]
	if demoted == leader.id {
		demoted = rest[1]
	}
	rest = slices.DeleteFunc(rest, func(id string) bool { return id == demoted })
	c.want(works, demoted)
	leader.kill()
	c.becomes(demoted, works)
	leader.start()
	c.managed(rest...)
}
