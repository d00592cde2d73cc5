package service

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/signal"
	"path"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/converge"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
)

// While no task runs, `meshswarm cp` copies through a files task (see api.Client.CreateFiles).

// crashTime is how long the successor of a crashed task has to run before files are copied to or from it.
const crashTime = 10 * time.Second

// crashesAgain reports whether a running task is a short-lived one of a crash loop. It watches a task that has just
// replaced a crashed one, until that has run for crashTime. In doubt it reports false.
func crashesAgain(ctx context.Context, node *client.Client, id string) bool {
	task, _, err := node.TaskInspectWithRaw(ctx, id)
	if err != nil {
		return false
	}
	left := min(crashTime-time.Since(task.Status.Timestamp), crashTime)
	if left > 0 && followsCrash(ctx, node, task) {
		for end := time.Now().Add(left); !state.Terminal(task.Status.State) && time.Now().Before(end); {
			if ctxtime.Sleep(ctx, converge.Poll/2) != nil {
				return false
			}
			if task, _, err = node.TaskInspectWithRaw(ctx, id); err != nil {
				return false
			}
		}
	}
	return state.Terminal(task.Status.State)
}

// followsCrash reports whether the predecessor of a task has ended by itself.
func followsCrash(ctx context.Context, node *client.Client, task swarm.Task) bool {
	ofService := filters.NewArgs(filters.Arg("service", task.ServiceID))
	all, _ := node.TaskList(ctx, swarm.TaskListOptions{Filters: ofService})
	earlier := slices.DeleteFunc(all, func(t swarm.Task) bool {
		samePlace := state.PlaceOf(t.Slot, t.NodeID) == state.PlaceOf(task.Slot, task.NodeID)
		return state.IsHook(&t) || !samePlace || !t.CreatedAt.Before(task.CreatedAt)
	})
	if len(earlier) == 0 || task.JobIteration != nil {
		return false
	}
	last := slices.MaxFunc(earlier, func(a, b swarm.Task) int { return a.CreatedAt.Compare(b.CreatedAt) })
	return last.Status.State == swarm.TaskStateFailed || last.Status.State == swarm.TaskStateComplete
}

// hasEnded reports whether the task's container no longer runs.
func (c *copier) hasEnded(ctx context.Context) bool {
	found, err := c.engine.ContainerInspect(ctx, taskContainer)
	if err != nil {
		return errdefs.IsConflict(err) || errdefs.IsNotFound(err)
	}
	return found.ContainerJSONBase != nil && found.State != nil && !found.State.Running
}

// replacesMount reports whether the copy goes to a single file of the project. A running task has that as a mount
// point, which cannot be replaced there.
func (c *copier) replacesMount(ctx context.Context, node *client.Client, id string) bool {
	task, _, err := node.TaskInspectWithRaw(ctx, id)
	return err == nil && slices.ContainsFunc(state.WritableMounts(&task.Spec), func(m mount.Mount) bool {
		return state.IsSeededFile(m) && slices.Contains(c.writes, path.Clean(m.Target))
	})
}

// restartsAtOnce reports whether `service restart` gives a service tasks that see what was copied.
func restartsAtOnce(s swarm.Service) bool {
	replicated := s.Spec.Mode.Replicated
	wantsTasks := s.Spec.Mode.Global != nil || (replicated != nil && pointer.Value(replicated.Replicas) > 0)
	return wantsTasks && s.Spec.Labels[state.LabelStackState] == ""
}

// inVolumes calls transfer with a files task for the service of a name.
func (c *copier) inVolumes(
	ctx context.Context, node *client.Client, name string, transfer func(context.Context) error,
) error {
	ctx, cancel := signal.NotifyContext(ctx, syscall.SIGHUP)
	defer cancel()
	// A write to a closed pipe then fails, instead of ending this process and leaving the task behind.
	brokenPipe := make(chan os.Signal, 1)
	signal.Notify(brokenPipe, syscall.SIGPIPE)
	defer signal.Stop(brokenPipe)
	service, replica, err := findReplicas(ctx, node, name)
	if err != nil {
		return err
	}
	made, err := api.New(node).CreateFiles(ctx, service.ID, api.FilesSpec{Replica: replica})
	if api.StatusOf(err) == http.StatusForbidden {
		return errCopyRole
	}
	if err != nil {
		return err
	}
	c.task = name
	t := oneOff{c.p, node, made.TaskID}
	err = t.whileRenewed(ctx, func(ctx context.Context) error { return c.through(ctx, t, transfer) })
	t.discard(ctx)
	switch {
	case ctx.Err() != nil:
		return &command.StatusError{Code: exitInterrupted}
	case errors.Is(err, syscall.EPIPE):
		return errReaderLeft
	case err == nil && c.writes != nil && restartsAtOnce(service):
		fmt.Fprintf(c.p.Err, "note: the next task gets the copy; to start that now, run `meshswarm service restart "+
			"%s`\n", service.Spec.Name)
	}
	return err
}

// through calls transfer once a files task runs.
func (c *copier) through(ctx context.Context, t oneOff, transfer func(context.Context) error) error {
	task, err := t.await(ctx, swarm.TaskStateRunning)
	if err != nil {
		return err
	}
	if state.Terminal(task.Status.State) {
		return fmt.Errorf("open the volumes of %s: %w", c.task, whyEnded(task))
	}
	if c.engine, err = TaskEngine(c.p, t.id); err != nil {
		return err
	}
	if c.mounts, err = readMounts(ctx, c.engine); err != nil {
		return err
	}
	failure := transfer(ctx)
	// If the volumes have left the node meanwhile, they may lack what was written there.
	if task, _, err = t.node.TaskInspectWithRaw(ctx, t.id); err == nil && !isWanted(task) {
		return fmt.Errorf("the copy was interrupted: %w", whyEnded(task))
	}
	if failure != nil {
		return failure
	}
	return err
}

func isWanted(t swarm.Task) bool {
	return t.Status.State == swarm.TaskStateRunning && t.DesiredState == swarm.TaskStateComplete
}

// whyEnded explains the end of a files task.
func whyEnded(t swarm.Task) error {
	if t.Status.Err != "" {
		return errors.New(t.Status.Err)
	}
	return errors.New("the service was removed or stopped, or its volumes have moved: try again")
}

// whileRenewed keeps a files task while do runs.
func (t oneOff) whileRenewed(ctx context.Context, do func(context.Context) error) error {
	var renewing sync.WaitGroup
	defer renewing.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	renewing.Go(func() {
		for ctxtime.Sleep(ctx, api.FilesRenewal) == nil {
			attempt, cancel := context.WithTimeout(ctx, 2*api.FilesRenewal)
			_ = api.New(t.node).StartOneOff(attempt, t.id) // do notices if the task ends
			cancel()
		}
	})
	return do(ctx)
}

// discard ends a files task, even if ctx has ended, and waits until its node has looked at the volumes. After a
// failure, the leader removes the task.
func (t oneOff) discard(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), resultWait)
	defer cancel()
	own := api.New(t.node)
	if own.StopOneOff(ctx, t.id) != nil {
		return
	}
	if _, err := t.await(ctx, swarm.TaskStateComplete); err == nil {
		_ = own.RemoveOneOff(ctx, t.id)
	}
}
