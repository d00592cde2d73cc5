package ownapi

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/docker/docker/api/types/registry"

	"github.com/meshswarm/meshswarm/raft/state"
)

// The paths of a stack's history, and of one-off commands.
const (
	PathDeploys        = "/meshswarm/stacks/{name}/history"
	PathDeploy         = "/meshswarm/stacks/{name}/deploy"
	PathEndDeploy      = "/meshswarm/stacks/{name}/outcome"
	PathRestoreService = "/meshswarm/services/{id}/restore"
	PathServiceLogin   = "/meshswarm/services/{id}/login"

	PathCreateOneOff = "/meshswarm/services/{id}/command"
	PathCreateFiles  = "/meshswarm/services/{id}/files"
	PathStartOneOff  = "/meshswarm/commands/{id}/start"
	PathStopOneOff   = "/meshswarm/commands/{id}/stop"
	PathOneOff       = "/meshswarm/commands/{id}"
)

// These parameters describe the caller of PathDeploy, PathSubmitDeploy and PathAddUser, as Who, Via and From of an
// AuditEntry do. The manager that receives the request sets them.
const (
	ParamUser = "user"
	ParamVia  = "via"
	ParamAddr = "addr"
)

// DeploySpec is a new entry of a stack's history. The fields are those of state.Deploy.
type DeploySpec struct {
	Services []state.DeployedService `json:"Services"`
	Origin   string                  `json:"Origin,omitempty"`
	Restores int                     `json:"Restores,omitempty"`
	Found    bool                    `json:"Found,omitempty"`
	Record   *state.StackRecord      `json:"Record,omitempty"`
}

// ListenWait is how long a running task may take to listen on the port of a newly added site. After that the deploy has
// failed, whether a client or the leader judges it.
const ListenWait = 30 * time.Second

// DeployEnd says how far a deploy has got. Without Succeeded or Error, the managers judge by its services.
type DeployEnd struct {
	Number    int    `json:"Number"`
	Applied   bool   `json:"Applied,omitempty"`
	Succeeded bool   `json:"Succeeded,omitempty"`
	Error     string `json:"Error,omitempty"`
}

// Deploys returns the history of a stack, the oldest entry first. See NoHistory for its errors.
func (c Client) Deploys(ctx context.Context, stack string) ([]state.Deploy, error) {
	c.maxAnswer = state.MaxDeploys * MaxDeployRequest
	return Get[[]state.Deploy](ctx, c, Path(PathDeploys, stack))
}

// NoHistory reports whether an error of Deploys means that a node runs a version without histories.
func NoHistory(err error) bool {
	return StatusOf(err) == http.StatusNotFound || StatusOf(err) == http.StatusNotImplemented
}

// CreateDeploy adds an entry to the history of a stack, and returns its number. It changes no service.
func (c Client) CreateDeploy(ctx context.Context, stack string, s DeploySpec) (int, error) {
	made, err := call[DeployEnd](ctx, c, http.MethodPost, Path(PathDeploy, stack), s)
	return made.Number, err
}

// EndDeploy records the progress of a deploy.
func (c Client) EndDeploy(ctx context.Context, stack string, end DeployEnd) error {
	_, err := call[none](ctx, c, http.MethodPost, Path(PathEndDeploy, stack), end)
	return err
}

// RemoveDeploys deletes the history of a stack.
func (c Client) RemoveDeploys(ctx context.Context, stack string) error {
	return c.command(ctx, http.MethodDelete, Path(PathDeploys, stack))
}

// RestoreService makes the change that creates or updates a service, without running the service's hooks. auth is as
// in Docker's API, and may be empty. It returns the warnings.
func (c Client) RestoreService(ctx context.Context, name string, change Change, auth string) ([]string, error) {
	answer, err := call[struct{ Warnings []string }](ctx, c.withLogin(auth), http.MethodPost,
		Path(PathRestoreService, name), change)
	return answer.Warnings, err
}

// ParamImage is the image for which PathServiceLogin gets a login.
const ParamImage = "image"

// RenewLogin stores a login for a service's image. Unlike an update, it runs no job and resumes nothing.
func (c Client) RenewLogin(ctx context.Context, service, image, auth string) error {
	return c.withLogin(auth).command(ctx, http.MethodPost,
		Path(PathServiceLogin, service)+"?"+url.Values{ParamImage: {image}}.Encode())
}

// withLogin returns a client whose requests have a login for a registry.
func (c Client) withLogin(auth string) Client {
	send := c.Send
	if send == nil {
		send = c.sendOnce
	}
	c.Send = func(r *http.Request) (*http.Response, error) {
		r.Header.Set(registry.AuthHeader, auth)
		return send(r)
	}
	return c
}

// OneOffSpec is a command that runs once, like a hook of its service.
type OneOffSpec struct {
	state.Hook
	TTY bool `json:"tty,omitempty"`
	// Timeout is in nanoseconds; 0 is state.DefaultOneOffTimeout.
	Timeout time.Duration `json:"timeout,omitempty"`
}

// OneOff answers CreateOneOff.
type OneOff struct {
	TaskID string `json:"TaskID"`
}

// CreateOneOff prepares a task for a command. When that is ready, attach to it at TaskEngine, and call StartOneOff.
func (c Client) CreateOneOff(ctx context.Context, service string, s OneOffSpec) (OneOff, error) {
	return call[OneOff](ctx, c, http.MethodPost, Path(PathCreateOneOff, service), s)
}

// StartOneOff lets the task of a command start.
func (c Client) StartOneOff(ctx context.Context, task string) error {
	return c.command(ctx, http.MethodPost, Path(PathStartOneOff, task))
}

// StopOneOff stops the task of a command, if it has not ended.
func (c Client) StopOneOff(ctx context.Context, task string) error {
	return c.command(ctx, http.MethodPost, Path(PathStopOneOff, task))
}

// RemoveOneOff deletes the task of a command that has ended, with its log. A manager of 0.4 answers 404.
func (c Client) RemoveOneOff(ctx context.Context, task string) error {
	return c.command(ctx, http.MethodDelete, Path(PathOneOff, task))
}
