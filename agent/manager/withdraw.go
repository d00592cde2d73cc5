package manager

import (
	"context"
	"net/http"
	"time"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/state"
)

// Withdraw removes the calling node from the swarm, if it has joined and never taken part.
func (c Client) Withdraw(ctx context.Context) error {
	return c.call(ctx, rpc.PathWithdraw, struct{}{}, nil)
}

func (c *Cluster) serveWithdraw(ctx context.Context, node string, _ *http.Request) (any, error) {
	return struct{}{}, c.withdrawNode(ctx, node)
}

// withdrawNode removes a node that has never taken part.
func (c *Cluster) withdrawNode(ctx context.Context, id string) error {
	return state.Transact(ctx, c.store, c.Propose, func(v state.View) (state.Batch, error) {
		n := v.Node(id)
		if n == nil {
			return state.Batch{}, nil
		}
		if _, in := c.raftMember(id); in || n.Issuer != "" {
			return state.Batch{}, rpc.ErrForbidden.With("the node has taken part: `meshswarm node rm` removes it")
		}

		op := state.Op{Action: state.Delete, Object: n, Expected: n.Modified}
		return state.Batch{Ops: []state.Op{op}, Time: time.Now()}, nil
	})
}
