package worker

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// Leaderless is what a Worker needs to start ended tasks again on a node that has found no leader since its start.
//
// The leader never takes back the end of a task. So the Worker reports nothing before the first ReportAll, and a task
// that runs again by then continues under its ID, with its addresses.
type Leaderless struct {
	// Assignments returns what the node was last assigned.
	Assignments func() state.Assignments
	// UnnamedVolumes returns the names of the unnamed volumes that a task's container can write to. Its error is
	// ErrTemporary, or means that there is no container.
	UnnamedVolumes func(ctx context.Context, taskID string) ([]string, error)
}

// contact says whether a node has heard from a leader since its start.
type contact int

const (
	searching contact = iota // a leader may answer at any moment
	alone                    // the node has stopped waiting for one
	led                      // a leader has answered, whether or not it still does
)

const (
	// A task that ends by itself within steadyTime of its start has crashed. Each crash in a row doubles the delay,
	// which grows from minBackoff to maxBackoff.
	steadyTime = 10 * time.Second
	minBackoff = 100 * time.Millisecond
	maxBackoff = 5 * time.Minute
)

// restarts is what a runner knows about starting its task again.
type restarts struct {
	examined bool // volumes is known
	volumes  unnamedVolumes
	attempts uint64        // starts after the task had ended by itself
	began    time.Time     // of the last start; zero before the first
	backoff  time.Duration // the delay before the last attempt
	due      time.Time     // of the next start; zero while none is planned
	orderEnd time.Time     // when it stops waiting for its dependencies; zero before that wait
}

// ContinueAlone lets the tasks that have ended start again where that is safe, until ReportAll is called. It has no
// effect after that, or without Config.Leaderless.
func (w *Worker) ContinueAlone() {
	w.mu.Lock()
	if w.contact == searching {
		w.contact = alone
	}
	w.mu.Unlock()
	wakeup.Send(w.wake)
}

// meetLeaderLocked records that a leader has answered. A restarted task that is not running yet is stopped: the leader
// still has it as RUNNING, so it would ignore the earlier states, and send it clients however long its start takes.
func (w *Worker) meetLeaderLocked() {
	if w.contact == alone {
		for id, r := range w.runners {
			r.late = r.restarted && state.Rank(w.statuses[id].State) < state.Rank(swarm.TaskStateRunning)
		}
		wakeup.Send(w.wake)
	}
	w.contact = led
}

func (w *Worker) currentContact() contact {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.contact
}

// restart takes an ended task back to its first state, if the node is alone and that is safe. It returns errIdle while
// the task has to wait.
func (r *runner) restart(ctx context.Context, o order) error {
	if o.stops() || o.task.Task.Single() || r.w.currentContact() == led {
		return errIdle
	}
	if err := r.examineVolumes(ctx, o.task); err != nil {
		return err
	}
	why := whyWait(endedTask{
		AssignedTask: o.task,
		end:          r.status.State,
		ranOnce:      r.reasons.Of(r.status.Message).Code == reason.RanOnce,
		attempts:     r.restarts.attempts,
		unnamed:      r.restarts.volumes,
	}, r.w.cfg.Leaderless.Assignments())
	if why != "" {
		r.leaveToLeader(why)
		return errIdle
	}
	if endedItself(r.status.State) {
		r.setWaiting("it starts again after a delay: " + cmp.Or(r.status.Err, r.status.Message))
	} else {
		r.setWaiting(whyRestarting)
	}
	if r.w.currentContact() != alone {
		return errIdle
	}
	if service := r.awaitedDependency(o.task); service != "" {
		r.setWaiting("it waits for service " + service)
		r.pause(ctx, r.w.cfg.Retry)
		return nil
	}
	if delay := r.restartDelay(o.task); delay > 0 {
		r.pause(ctx, delay)
		return nil
	}
	return r.reset(ctx)
}

// examineVolumes finds out which kinds of unnamed volumes the task has. It looks only once, because later containers of
// the task have the same kinds.
func (r *runner) examineVolumes(ctx context.Context, t state.AssignedTask) error {
	if r.restarts.examined {
		return nil
	}
	names, err := r.w.cfg.Leaderless.UnnamedVolumes(ctx, r.id)
	if errors.Is(err, ErrTemporary) || ctx.Err() != nil {
		r.setWaiting("the container engine does not answer")
		return Temporary(errors.Join(err, ctx.Err()))
	}
	found := unnamedVolumes{kept: err != nil && state.KeepsUnnamed(t.ServiceLabels)} // it may have had one
	for _, name := range names {
		if state.IsKept(name) {
			found.kept = true
		} else {
			found.anonymous = true
		}
	}
	r.restarts.volumes = found
	r.restarts.examined = true
	return nil
}

// restartDelay returns how much longer the task waits for its next start.
func (r *runner) restartDelay(t state.AssignedTask) time.Duration {
	if !endedItself(r.status.State) {
		return 0
	}
	s := &r.restarts
	if s.due.IsZero() {
		if time.Since(s.began) > steadyTime {
			s.backoff = 0
		}
		delay := state.DefaultRestartDelay
		if p := t.Spec.RestartPolicy; p != nil && p.Delay != nil {
			delay = *p.Delay
		}
		s.backoff = max(delay, ctxtime.Backoff{First: minBackoff, Max: maxBackoff}.Next(s.backoff))
		s.due = time.Now().Add(s.backoff)
	}
	return time.Until(s.due)
}

// reset removes the task's container, and takes the task back to ACCEPTED unless a leader has answered meanwhile.
func (r *runner) reset(ctx context.Context) error {
	if err := r.w.cfg.Executor.Remove(ctx, r.id); err != nil {
		r.log.Warn("removing the container of a task that is to start again", "err", err)
		r.setWaiting("its old container cannot be removed: see the node's log")
		return err
	}
	end := r.status.State
	if !r.claimRestart() {
		return errIdle
	}
	r.log.Info("no leader answers: the task starts again", "state", end)
	if endedItself(end) {
		r.restarts.attempts++
	}
	r.restarts.began = time.Now()
	r.restarts.due = time.Time{}
	r.restarts.orderEnd = time.Time{}
	r.ctl = nil
	return nil
}

// claimRestart sets the task's state to ACCEPTED, and reports whether it could. It refuses once a leader may have heard
// of the task's end, or while the node is stopping.
func (r *runner) claimRestart() bool {
	w := r.w
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.contact != alone || w.stopping {
		return false
	}
	r.status = swarm.TaskStatus{
		Timestamp: time.Now().UTC(), State: swarm.TaskStateAccepted, Message: "accepted",
		PortStatus: r.lastingObservations(),
	}
	r.reasons = ""
	r.restarted = true
	r.waiting = whyRestarting
	w.statuses[r.id] = r.status
	w.notify()
	return true
}

func (r *runner) leaveToLeader(why string) {
	r.w.mu.Lock()
	defer r.w.mu.Unlock()
	r.waiting = why
	r.needsLeader = true
}

func (r *runner) setWaiting(why string) {
	r.w.mu.Lock()
	defer r.w.mu.Unlock()
	r.waiting = why
}
