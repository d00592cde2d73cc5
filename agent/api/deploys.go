package api

import (
	"context"
	"time"

	"github.com/docker/docker/api/types/registry"

	"github.com/meshswarm/meshswarm/state"
)

// These parameters describe the caller of RouteSubmitDeploy and RouteAddUser, as Who, Via and From of an
// AuditEntry do. The manager that receives the request sets them.
const (
	ParamUser = "user"
	ParamVia  = "via"
	ParamAddr = "addr"
)

// ListenWait is how long a running task may take to listen on the port of a newly added site. After that the deploy has
// failed.
const ListenWait = 30 * time.Second

// Deploys returns the history of a stack, the oldest entry first.
func (c Client) Deploys(ctx context.Context, stack string) ([]state.Deploy, error) {
	c.maxAnswer = state.MaxDeploys * MaxDeployRequest
	return Ask[[]state.Deploy](ctx, c, RouteDeploys.For(stack))
}

// RemoveDeploys deletes the history of a stack.
func (c Client) RemoveDeploys(ctx context.Context, stack string) error {
	return c.command(ctx, RouteRemoveDeploys.For(stack))
}

// ParamImage is the image for which RouteServiceLogin gets a login.
const ParamImage = "image"

// RenewLogin stores a login for a service's image. Unlike an update, it runs no job and resumes nothing.
func (c Client) RenewLogin(ctx context.Context, service, image, auth string) error {
	return c.withHeader(registry.AuthHeader, auth).command(ctx, RouteServiceLogin.For(service, ParamImage, image))
}

// OneOffSpec is a command that runs once, like a hook of its service.
type OneOffSpec struct {
	state.Hook
	TTY bool `json:"tty,omitempty"`
	// Beside is the ID of a running task of the service. The command then runs in that task's network, from Image.
	Beside string `json:"beside,omitempty"`
	// Volumes are mounted besides those of the service, or instead of one at the same path. They are on Node.
	Volumes []OneOffVolume `json:"volumes,omitempty"`
	Node    string         `json:"node,omitempty"`
	// Timeout is in nanoseconds; 0 is state.DefaultOneOffTimeout.
	Timeout time.Duration `json:"timeout,omitempty"`
}

// OneOffVolume is a named volume that a one-off command mounts.
type OneOffVolume struct {
	Name     string `json:"name"`
	Target   string `json:"target"`
	ReadOnly bool   `json:"read_only,omitempty"`
}

// OneOff answers CreateOneOff.
type OneOff struct {
	TaskID string `json:"TaskID"`
}

// CreateOneOff prepares a task for a command. When that is ready, attach to it at TaskEngine, and call StartOneOff.
func (c Client) CreateOneOff(ctx context.Context, service string, s OneOffSpec) (OneOff, error) {
	return call[OneOff](ctx, c, RouteCreateOneOff.For(service), s)
}

// StartOneOff lets the task of a command start.
func (c Client) StartOneOff(ctx context.Context, task string) error {
	return c.command(ctx, RouteStartOneOff.For(task))
}

// StopOneOff stops the task of a command, if it has not ended.
func (c Client) StopOneOff(ctx context.Context, task string) error {
	return c.command(ctx, RouteStopOneOff.For(task))
}

// RemoveOneOff deletes the task of a command that has ended, with its log.
func (c Client) RemoveOneOff(ctx context.Context, task string) error {
	return c.command(ctx, RouteRemoveOneOff.For(task))
}
