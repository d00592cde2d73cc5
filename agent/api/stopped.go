package api

import (
	"context"
	"net/http"
)

// The paths that stop a stack and start it again. They only record the request: the leader then stops or starts the
// services in the order of their dependencies. state.LabelStackState shows the progress.
const (
	PathStopStack  = "/meshswarm/stacks/{name}/stop"
	PathStartStack = "/meshswarm/stacks/{name}/start"
)

// StopStack has the leader stop all services of a stack. Without force, an unfinished deploy or a running pre_start
// hook causes the status 409, and files that would end with their task 400.
func (c Client) StopStack(ctx context.Context, stack string, force bool) error {
	return c.command(ctx, http.MethodPost, Path(PathStopStack, stack, "force", flag(force)))
}

// StartStack has the leader start the services of a stopped stack.
func (c Client) StartStack(ctx context.Context, stack string) error {
	return c.command(ctx, http.MethodPost, Path(PathStartStack, stack))
}
