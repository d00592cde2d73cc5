package manager

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// roleRetry is the pause after a change of role that could not be finished.
	roleRetry = time.Second
	// roleGrace is how long a manager stays after it was demoted: a client that demoted it through this very node still
	// gets its answer.
	roleGrace = 300 * time.Millisecond
)

// errNoMajority keeps a manager in raft though its spec makes it a worker.
var errNoMajority = errors.New("too few of the other managers answer: without it there would be no majority")

// keepRoles gives nodes the roles of their specs, on the leader. A promotion is one step: from then on the node gets a
// manager's certificate, and joins raft with it. A demotion has three steps, each in the store before the next, so that
// any leader can continue: the node is marked (Former), it is removed from raft, and its role becomes worker, for which
// it gets the certificate. A leader that is demoted transfers leadership first.
func (c *Cluster) keepRoles(ctx context.Context) error {
	return reconcileLoop(ctx, c.store, roleRetry, func(change state.Change) bool {
		n, ok := change.New.(*state.Node)
		return ok && roleDue(n)
	}, c.reconcileRoles)
}

// roleDue reports whether a node's role has to change. Former is set from the start of a demotion until the node has
// presented a worker's certificate, and it cannot be promoted meanwhile.
func roleDue(n *state.Node) bool {
	if n.Role == swarm.NodeRoleManager {
		return n.Former || n.Spec.Role != swarm.NodeRoleManager
	}
	return n.Spec.Role == swarm.NodeRoleManager && !n.Former
}

// reconcileRoles makes the changes that are due, this manager's own demotion last, and reports whether it has to be
// called again.
func (c *Cluster) reconcileRoles(ctx context.Context) (again bool) {
	own := false
	for _, n := range c.store.View().Nodes() {
		if !roleDue(n) {
			continue
		}
		if n.ID == c.nodeID {
			own = true
			continue
		}
		if err := c.changeRole(ctx, n); err != nil && ctx.Err() == nil {
			c.log.Warn("change the role of a node", "node", n.ID, "role", string(n.Spec.Role), "err", err)
			again = true
		}
	}
	if !own || ctxtime.Sleep(ctx, roleGrace) != nil {
		return again
	}
	c.log.Info("this manager is demoted: another one has to lead", "node", c.nodeID)
	if err := c.raft.TransferLeadership(ctx); err != nil && ctx.Err() == nil {
		c.log.Warn("transfer leadership", "node", c.nodeID, "err", err)
	}
	return true
}

func (c *Cluster) changeRole(ctx context.Context, n *state.Node) error {
	if n.Role != swarm.NodeRoleManager {
		c.log.Info("node becomes a manager", "node", n.ID)
		return c.changeNode(ctx, n.ID, func(n *state.Node) {
			if roleDue(n) {
				n.Role = swarm.NodeRoleManager
			}
		})
	}
	if !control.KeepsQuorum(c, n.ID) {
		return errNoMajority
	}
	if err := ctxtime.Sleep(ctx, roleGrace); err != nil {
		return err
	}
	c.log.Info("node becomes a worker", "node", n.ID)
	marked := false
	err := c.changeNode(ctx, n.ID, func(n *state.Node) {
		marked = roleDue(n) && n.Role == swarm.NodeRoleManager
		if marked {
			n.Former = true
		}
	})
	if err != nil || !marked {
		return err
	}
	if err := c.raft.RemoveManager(ctx, n.ID); err != nil {
		return err
	}
	return c.changeNode(ctx, n.ID, func(n *state.Node) { n.Role, n.ControlAddr = swarm.NodeRoleWorker, "" })
}

// changeNode writes a change of a node, unless the node is gone or the change has no effect.
func (c *Cluster) changeNode(ctx context.Context, id string, change func(*state.Node)) error {
	return state.Transact(ctx, c.store, c.Propose, func(v state.View) (state.Batch, error) {
		old := v.Node(id)
		if old == nil {
			return state.Batch{}, nil
		}

		next := old.Clone()
		change(next)
		if next.Role == old.Role && next.Former == old.Former && next.ControlAddr == old.ControlAddr {
			return state.Batch{}, nil
		}
		return state.UpdateBatch(next, time.Now()), nil
	})
}

type removedNodes struct {
	Nodes []string `json:"nodes"`
}

// RemovedNodes returns which of some nodes were removed from the swarm.
func (c Client) RemovedNodes(ctx context.Context, ids []string) ([]string, error) {
	var out removedNodes
	err := c.call(ctx, rpc.PathRemoved, removedNodes{ids}, &out)
	return out.Nodes, err
}

func (c *Cluster) serveRemoved(_ context.Context, _ string, r *http.Request) (any, error) {
	var req removedNodes
	if err := rpc.ReadJSON(r, &req); err != nil {
		return nil, err
	}
	return removedOf(c.store.View(), req.Nodes), nil
}

// removedOf answers rpc.PathRemoved.
func removedOf(v state.View, ids []string) (out removedNodes) {
	c := v.Cluster()
	if c == nil {
		return out
	}
	for _, id := range ids {
		if _, removed := c.RemovedNodes[id]; removed && v.Node(id) == nil {
			out.Nodes = append(out.Nodes, id)
		}
	}
	return out
}
