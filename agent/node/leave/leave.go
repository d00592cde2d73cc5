// Package leave stops a node in order, for `meshswarm down`, `meshswarm leave` and a machine's shutdown. The leader
// moves the node's tasks, the worker stops them, and the final snapshots of its volumes go to their keepers
// (volumes.go). Each step has a time limit. The caller ends the process.
package leave

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/dataplane"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

// Reasons for a node's end that are not failures.
var (
	ErrDown = errors.New("stopped by `meshswarm down` or a shutdown")
	ErrLeft = errors.New("left the swarm")
)

const (
	// pingTime is how long an engine may take to answer a ping. It may fail to answer for silentTime while tasks
	// are being stopped.
	pingTime   = 2 * time.Second
	silentTime = 5 * time.Second
	// StopTime is how long stopping all tasks may take beyond the longest grace period: connections are drained first.
	StopTime = time.Minute
	// clearTime bounds the cleanup after the tasks have stopped, when a node leaves.
	clearTime = time.Minute
	// pollEvery is how often a request looks at the state that it waits for.
	pollEvery = 20 * time.Millisecond
)

// Leaver ends a membership, or the whole node.
type Leaver struct {
	Settings    config.Settings
	Assignments *dataplane.Assignments
	Worker      taskStopper
	Executor    remover
	Volumes     interface {
		UnmountAll(ctx context.Context, connected bool) error
	}
	Sets volumeSets
	// Cluster is the swarm as this node's manager sees it, nil while none runs.
	Cluster func() *manager.Cluster
	Client  manager.Caller
	// Connected reports whether the node has a session with the leader.
	Connected func() bool
	// Disconnect keeps containers of `docker run --network` alive when the swarm's networks go away.
	Disconnect func()
	// InEffect waits until all nodes have applied the store's state up to an index.
	InEffect func(ctx context.Context, index uint64) error
	// AnnounceLeaving tells the leader that this node is about to stop.
	AnnounceLeaving func()
	// StopByHand stops the containers that users have started by hand, which would have no engine once the node has
	// stopped. It may be nil.
	StopByHand func(ctx context.Context) error
	// End stops the node; the cause decides what happens afterwards.
	End func(cause error)

	// Ping checks the container engine.
	Ping func(ctx context.Context) error

	waitsFor atomic.Value
}

// taskStopper is the part of worker.Worker that a Leaver needs.
type taskStopper interface {
	KeepOrder(deadline time.Time)
	Stop(ctx context.Context) error
}

// WaitsFor tells users what Leave or Down is waiting for. It is empty when neither is running.
func (l *Leaver) WaitsFor() string {
	what, _ := l.waitsFor.Load().(string)
	return what
}

// Leave ends the membership: tasks are stopped, a manager leaves raft, and the node's identity is deleted.
func (l *Leaver) Leave(ctx context.Context, force bool) error {
	defer l.waitsFor.Store("")
	if err := l.engineAnswers(ctx); err != nil && !force {
		return fmt.Errorf("%w: the containers of this node's tasks would stay. Start it, or leave with --force", err)
	}
	l.Disconnect()
	l.Worker.KeepOrder(Unhurried.orderEnd())
	l.handOver(ctx)
	l.waitsFor.Store("the other managers")
	if m := l.Cluster(); m != nil {
		if err := m.LeaveRaft(ctx, l.Client); err != nil && !force {
			return fmt.Errorf("leave raft: %w", err)
		}
	}
	stopped := l.stop(ctx)
	if stopped != nil && !force {
		return stopped
	}
	if stopped == nil {
		_ = l.flush(ctx) // a failure is in the log and the swarm's status; the volumes stay on this machine
	}
	ctx, cancel := context.WithTimeout(ctx, clearTime)
	defer cancel()
	if stopped == nil {
		l.waitsFor.Store("the container engine, to remove the node's tasks")
		if err := RemoveAll(ctx, l.Executor); err != nil && !force {
			return err
		}
	} else {
		l.Settings.Logger.Warn("the node leaves, and its containers stay", "err", stopped)
	}
	l.waitsFor.Store("the node's cluster volumes, to unmount them")
	if err := l.Volumes.UnmountAll(ctx, l.Connected()); err != nil && !force {
		return fmt.Errorf("unmount the node's cluster volumes: %w", err)
	}
	l.End(ErrLeft)
	return nil
}

// handOverTime is how long the leader may take to move the tasks of a node that stops. Without a leader they are not
// moved.
const handOverTime = 2 * time.Second

// handOver tells the leader that the node is about to stop, and waits until the leader has ordered all its tasks to
// stop: then no node sends them new clients, and replacements start elsewhere.
func (l *Leaver) handOver(ctx context.Context) {
	l.Sets.Stopping()
	l.AnnounceLeaving()
	ctx, cancel := context.WithTimeout(ctx, handOverTime)
	defer cancel()
	for !ordered(l.Assignments.Get().Tasks) && ctxtime.Sleep(ctx, pollEvery) == nil {
	}
}

// ordered reports whether all tasks have been ordered to stop.
func ordered(tasks map[string]state.AssignedTask) bool {
	for _, t := range tasks {
		if state.Rank(t.Task.DesiredState) <= state.Rank(swarm.TaskStateComplete) &&
			!state.Terminal(t.Task.Status.State) {
			return false
		}
	}
	return true
}

// Down stops the node and its tasks; the membership stays on disk. First it waits for volumes that are moving to
// other nodes.
func (l *Leaver) Down(ctx context.Context, limits Limits) error {
	defer l.waitsFor.Store("")
	l.awaitMoves(ctx, limits.moves)
	l.Worker.KeepOrder(limits.orderEnd())
	var others errgroup.Group
	if l.StopByHand != nil {
		others.Go(func() error { return l.StopByHand(ctx) })
	}
	l.handOver(ctx)
	l.releaseHolders(ctx)
	err := l.stop(ctx)
	l.waitsFor.Store("the containers that are no tasks to stop")
	err = errors.Join(err, others.Wait())
	if err != nil {
		l.Settings.Logger.Warn("the node stops, and tasks of it may go on", "err", err)
		err = fmt.Errorf("%w: %w", control.ErrStillRunning, err)
	} else {
		err = l.flush(ctx)
	}
	l.End(ErrDown)
	return err
}

var errNoEngine = errors.New("the container engine does not answer")

func (l *Leaver) engineAnswers(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, pingTime)
	defer cancel()
	if err := l.Ping(ctx); err != nil {
		return fmt.Errorf("%w: %v", errNoEngine, err)
	}
	return nil
}

// stop stops the node's tasks. It returns in bounded time, whatever the engine does.
func (l *Leaver) stop(ctx context.Context) error {
	names, grace := l.running()
	l.waitsFor.Store("its tasks to stop: " + strings.Join(names, ", "))

	limit := grace + StopTime
	if l.HasOrder() {
		limit += state.OrderWait
	}
	ctx, cancel := context.WithTimeoutCause(ctx, limit, errors.New("the container engine does not stop them"))
	defer cancel()
	ctx, end := context.WithCancelCause(ctx)
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		l.watchEngine(ctx, end)
	}()
	err := l.Worker.Stop(ctx)
	end(nil)
	<-watched
	if err != nil {
		return fmt.Errorf("stop the node's tasks: %w", err)
	}
	return nil
}

// watchEngine calls giveUp when the engine has not answered for too long.
func (l *Leaver) watchEngine(ctx context.Context, giveUp func(error)) {
	alive := time.Now()
	for ctx.Err() == nil {
		err := l.engineAnswers(ctx)
		switch {
		case err == nil:
			alive = time.Now()
		case time.Since(alive) > silentTime:
			giveUp(err)
			return
		default:
			l.waitsFor.Store("the container engine, which does not answer")
		}
		_ = ctxtime.Sleep(ctx, silentTime/5)
	}
}

// running returns the names of the tasks that may still run, and their longest grace period.
func (l *Leaver) running() (names []string, grace time.Duration) {
	for _, t := range l.Assignments.Get().Tasks {
		if state.Terminal(t.Task.Status.State) {
			continue
		}
		names = append(names, t.Task.Name())
		grace = max(grace, state.StopGrace(&t.Spec))
	}
	slices.Sort(names)
	return names, grace
}

// remover removes tasks in any state (executor.Executor).
type remover interface {
	Leftovers(ctx context.Context) ([]string, error)
	Remove(ctx context.Context, taskID string) error
}

// RemoveAll removes every task of the node from the engine.
func RemoveAll(ctx context.Context, r remover) error {
	tasks, err := r.Leftovers(ctx)
	if err != nil {
		return fmt.Errorf("list the node's tasks: %w", err)
	}
	var errs []error
	for _, id := range tasks {
		if err := r.Remove(ctx, id); err != nil {
			errs = append(errs, fmt.Errorf("remove task %s: %w", id, err))
		}
	}
	return errors.Join(errs...)
}
