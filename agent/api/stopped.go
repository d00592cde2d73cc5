package api

import (
	"context"
)

// StopStack has the leader stop all services of a stack. Without force, an unfinished deploy or a running pre_start
// hook causes the status 409, and files that would end with their task 400.
func (c Client) StopStack(ctx context.Context, stack string, force bool) error {
	return c.command(ctx, RouteStopStack.For(stack, "force", flag(force)))
}

// StartStack has the leader start the services of a stopped stack.
func (c Client) StartStack(ctx context.Context, stack string) error {
	return c.command(ctx, RouteStartStack.For(stack))
}
