package worker

import (
	"cmp"
	"context"
	"errors"
	"io"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// Executor runs tasks on this node, with a container runtime.
type Executor interface {
	// Describe returns what the node is and has. An error means that the runtime cannot be reached.
	Describe(ctx context.Context) (swarm.NodeDescription, error)
	// Controller returns the controller for a task. It does no IO. An error rejects the task.
	Controller(t state.AssignedTask) (Controller, error)
	// Leftovers lists the IDs of this node's tasks for which the runtime still has containers or other resources.
	Leftovers(ctx context.Context) ([]string, error)
	// Remove removes all that is left of a task, running or not. It may be called for a task that does not exist.
	Remove(ctx context.Context, taskID string) error
	// Logs streams a task's output: raw if tty is true, otherwise in the frames of Docker's stdcopy. The error is
	// os.ErrNotExist if the node has nothing of the task.
	Logs(ctx context.Context, taskID string, o container.LogsOptions) (r io.ReadCloser, tty bool, err error)
}

// Controller runs one task. Calls come one at a time, except that Status may be called at any time. After a restart of
// the node, a new Controller for the same task may get any call, and adopts what exists already. A call returns early
// if ctx ends; the next call adopts what it began.
type Controller interface {
	// Prepare makes the task ready to start: image, sandbox, network, container. It calls AwaitTurn once it has the
	// image.
	Prepare(ctx context.Context) error
	// Start starts the task, and returns when it is running, and healthy if it has a health check. It calls EndTurn
	// before it waits for that.
	Start(ctx context.Context) error
	// Wait returns when the task has ended: nil after exit code 0, an *ExitError after another code, and any other
	// error if the task was ended because something that it needs is gone. The container does not run any more then.
	Wait(ctx context.Context) error
	// Shutdown stops the container (stop signal, grace period, kill) and frees the task's network. It is also called
	// after a task has ended by itself. The task's output stays readable. After ErrPreStop, all that is done.
	Shutdown(ctx context.Context) error
	// Remove removes everything, running or not.
	Remove(ctx context.Context) error
	// Status describes the container; nil if there is none.
	Status(ctx context.Context) (*swarm.ContainerStatus, error)
}

type (
	progressKey struct{}
	warningKey  struct{}
)

// Warn reports what is wrong with a task that goes on running. The text is the error in its status from then on; ""
// ends the warning. ctx comes from Controller.Wait.
func Warn(ctx context.Context, text string) {
	if warn, ok := ctx.Value(warningKey{}).(func(string)); ok {
		warn(text)
	}
}

// ProgressMessage reports how far a Controller's call is: the message is in the task's status until the next step. ctx
// is the call's, and so is the goroutine. Each new message goes to the managers, so call it every few seconds at most.
func ProgressMessage(ctx context.Context, message reason.Message) {
	if setMessage, ok := ctx.Value(progressKey{}).(func(reason.Message)); ok {
		setMessage(message)
	}
}

// ErrTemporary is wrapped by errors after which the same call may succeed later, such as an engine that is away.
var ErrTemporary = errors.New("temporary")

// Temporary returns an error with the text of err that matches ErrTemporary.
func Temporary(err error) error {
	if err == nil || errors.Is(err, ErrTemporary) {
		return err
	}
	return temporary{err}
}

type temporary struct{ error }

func (t temporary) Unwrap() []error { return []error{t.error, ErrTemporary} }

// Errors of Start and Wait for a container that was stopped with its machine or its engine, whatever its exit code is.
var (
	ErrRebooted    = reason.Public(state.WhyRebooted).Err()
	ErrInterrupted = reason.Public(state.WhyInterrupted).Err()
)

// ErrOldTasksRun is matched by a temporary error of Start for a task that needs older tasks on its node to stop.
var ErrOldTasksRun = errors.New("older tasks still run")

// ErrPreStop is wrapped by the error of a Shutdown that has stopped the task although its pre_stop hook failed.
var ErrPreStop = reason.Public(state.PreStopFailed).Err()

// ExitError is the end of a task with an exit code other than 0. The text is Swarm's.
type ExitError struct {
	Code int
	// Cause is the reason, if it is known.
	Cause error
}

func (e *ExitError) Error() string { return e.message().String() }

func (e *ExitError) message() reason.Message {
	if e.Cause == nil {
		return reason.Sprintf("task: non-zero exit (%d)", e.Code).As(reason.Exited)
	}
	m := reason.Sprintf("task: non-zero exit (%d): %v", e.Code, e.Cause)
	return m.As(cmp.Or(m.Code, reason.Killed))
}

func (e *ExitError) Unwrap() error { return e.Cause }
