package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/ctxtime"
	"github.com/meshswarm/meshswarm/raft/state"
)

// Reasons for a node's end that are not failures.
var (
	errDown = errors.New("stopped by `meshswarm down`")
	errLeft = errors.New("left the swarm")
)

const (
	// pingTime is how long an engine may take to answer a ping, silentTime is memberBackend.silence.
	pingTime   = 2 * time.Second
	silentTime = 5 * time.Second
	// stopTime is how long stopping all tasks may take beyond the longest grace period: connections are drained first.
	stopTime = time.Minute
	// clearTime bounds the cleanup after the tasks have stopped, when a node leaves.
	clearTime = time.Minute
	// pollEvery is how often a request looks at the state that it waits for.
	pollEvery = 20 * time.Millisecond
)

// Leave ends the membership: tasks are stopped, a manager leaves raft, and the node's identity is deleted.
func (b *memberBackend) Leave(ctx context.Context, force bool) error {
	defer b.setWaitsFor("")
	if err := b.engineAnswers(ctx); err != nil && !force {
		return fmt.Errorf("%w: the containers of this node's tasks would stay. Start it, or leave with --force", err)
	}
	b.disconnect()
	b.handOver(ctx)
	b.setWaitsFor("the other managers")
	if m := b.cluster(); m != nil {
		if err := m.LeaveRaft(ctx, b.client); err != nil && !force {
			return fmt.Errorf("leave raft: %w", err)
		}
	}
	stopped := b.stop(ctx)
	if stopped != nil && !force {
		return stopped
	}
	ctx, cancel := context.WithTimeout(ctx, clearTime)
	defer cancel()
	if stopped == nil {
		b.setWaitsFor("the container engine, to remove the node's tasks")
		if err := removeAll(ctx, b.executor); err != nil && !force {
			return err
		}
	} else {
		b.settings.Logger.Warn("the node leaves, and its containers stay", "err", stopped)
	}
	b.setWaitsFor("the node's cluster volumes, to unmount them")
	if err := b.volumes.UnmountAll(ctx, b.connected()); err != nil && !force {
		return fmt.Errorf("unmount the node's cluster volumes: %w", err)
	}
	b.end(errLeft)
	return nil
}

// handOverTime is how long the leader may take to move the tasks of a node that stops. Without a leader they are not
// moved.
const handOverTime = 2 * time.Second

// handOver tells the leader that the node is about to stop, and waits until the leader has ordered all its tasks to
// stop: then no node sends them new clients, and replacements start elsewhere.
func (b *memberBackend) handOver(ctx context.Context) {
	b.announceLeaving()
	ctx, cancel := context.WithTimeout(ctx, handOverTime)
	defer cancel()
	for !ordered(b.assignments.Get().Tasks) && ctxtime.Sleep(ctx, pollEvery) == nil {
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

// Down stops the node and its tasks; the membership stays on disk.
func (b *memberBackend) Down(ctx context.Context) error {
	defer b.setWaitsFor("")
	var others errgroup.Group
	if b.stopByHand != nil {
		others.Go(func() error { return b.stopByHand(ctx) })
	}
	b.handOver(ctx)
	err := b.stop(ctx)
	b.setWaitsFor("the containers that are no tasks to stop")
	err = errors.Join(err, others.Wait())
	if err != nil {
		b.settings.Logger.Warn("the node stops, and tasks of it may go on", "err", err)
		err = fmt.Errorf("%w: %w", api.ErrStillRunning, err)
	}
	b.end(errDown)
	return err
}

var errNoEngine = errors.New("the container engine does not answer")

func (b *memberBackend) engineAnswers(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, pingTime)
	defer cancel()
	if err := b.ping(ctx); err != nil {
		return fmt.Errorf("%w: %v", errNoEngine, err)
	}
	return nil
}

// stop stops the node's tasks. It returns in bounded time, whatever the engine does.
func (b *memberBackend) stop(ctx context.Context) error {
	names, grace := b.running()
	b.setWaitsFor("its tasks to stop: " + strings.Join(names, ", "))
	ctx, cancel := context.WithTimeoutCause(ctx, grace+stopTime, errors.New("the container engine does not stop them"))
	defer cancel()
	ctx, end := context.WithCancelCause(ctx)
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		b.watchEngine(ctx, end)
	}()
	err := b.worker.Stop(ctx)
	end(nil)
	<-watched
	if err != nil {
		return fmt.Errorf("stop the node's tasks: %w", err)
	}
	return nil
}

// watchEngine calls giveUp when the engine has not answered for too long.
func (b *memberBackend) watchEngine(ctx context.Context, giveUp func(error)) {
	alive := time.Now()
	for ctx.Err() == nil {
		err := b.engineAnswers(ctx)
		switch {
		case err == nil:
			alive = time.Now()
		case time.Since(alive) > b.silence:
			giveUp(err)
			return
		default:
			b.setWaitsFor("the container engine, which does not answer")
		}
		_ = ctxtime.Sleep(ctx, b.silence/5)
	}
}

// running returns the names of the tasks that may still run, and their longest grace period.
func (b *memberBackend) running() (names []string, grace time.Duration) {
	for _, t := range b.assignments.Get().Tasks {
		if state.Terminal(t.Task.Status.State) {
			continue
		}
		names = append(names, t.Task.Name())
		own := state.DefaultStopGrace
		if c := t.Spec.ContainerSpec; c != nil && c.StopGracePeriod != nil {
			own = *c.StopGracePeriod
		}
		grace = max(grace, own)
	}
	slices.Sort(names)
	return names, grace
}
