package dispatch

import (
	"context"
	"errors"
	"time"

	"github.com/meshswarm/meshswarm/agent/rpc"
)

// callTimeout limits one call to one manager.
const callTimeout = 10 * time.Second

// callLeader calls a route on the leader. It finds the leader through any of the managers.
func callLeader(ctx context.Context, client *rpc.Client, managers []string, path string, in, out any) error {
	return withLeader(ctx, managers, func(ctx context.Context, addr string) error {
		return client.Call(ctx, addr, path, in, out)
	})
}

// leaderFirst returns the address of the last known leader, followed by the addresses of all managers.
func (c *Client) leaderFirst() []string {
	if leader, _ := c.leader.Load().(string); leader != "" {
		return append([]string{leader}, c.cfg.Managers()...)
	}
	return c.cfg.Managers()
}

// withLeader tries call on each manager in turn, and follows redirects to the leader. It stops at the first success, or
// at an error that no other manager would change.
func withLeader(ctx context.Context, managers []string, call func(ctx context.Context, addr string) error) error {
	err := errors.New("no manager is known")
	for _, addr := range managers {
		err = rpc.FollowLeader(addr, func(addr string) error {
			ctx, cancel := context.WithTimeout(ctx, callTimeout)
			defer cancel()
			return call(ctx, addr)
		})
		finalAnswer := err == nil || errors.Is(err, rpc.ErrRemoved) || errors.Is(err, rpc.ErrNotFound)
		if finalAnswer || ctx.Err() != nil {
			return err
		}
	}
	return err
}
