package manager

import (
	"context"
	"errors"
	"net/http"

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
	for {
		n := c.store.View().Node(id)
		if n == nil {
			return nil
		}
		if _, in := c.raftMember(id); in || n.Issuer != "" {
			return rpc.ErrForbidden.With("the node has taken part: `meshswarm node rm` removes it")
		}
		err := c.commit(ctx, state.Op{Action: state.Delete, Object: n, Expected: n.Modified})
		if !errors.Is(err, state.ErrSequence) {
			return err
		}
	}
}
