package manager

import (
	"errors"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/state"
)

// A node whose first start failed can take its join back. One that has taken part cannot: its tasks are somebody's.
func TestWithdrawNode(t *testing.T) {
	c := newTestManagers(t, 1)
	m := c.leader()
	batch := state.Batch{Time: time.Now()}
	for id, issuer := range map[string]string{"failed": "", "worker": "authority"} {
		batch.Ops = append(batch.Ops, state.Op{Action: state.Create, Object: &state.Node{
			ID: id, Issuer: issuer, Role: swarm.NodeRoleWorker, Status: swarm.NodeStatus{State: swarm.NodeStateUnknown},
		}})
	}
	if _, err := m.raft.Propose(t.Context(), batch); err != nil {
		t.Fatal(err)
	}
	if err := m.withdrawNode(t.Context(), "failed"); err != nil || m.store.View().Node("failed") != nil {
		t.Errorf("the join is not taken back: %v", err)
	}
	for _, id := range []string{"worker", "node1"} {
		if err := m.withdrawNode(t.Context(), id); !errors.Is(err, rpc.ErrForbidden) || m.store.View().Node(id) == nil {
			t.Errorf("%s has taken part, and is released: %v", id, err)
		}
	}
}
