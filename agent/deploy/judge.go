package deploy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// warmUp is how long a service may take to serve after its task has started, such as a database that creates its
// files. The stack's other services may crash meanwhile.
const warmUp = 90 * time.Second

// verdict is the state of one service in a deploy.
type verdict struct {
	// ready is set when the service has converged, and has stayed so for its monitoring period.
	ready bool
	// failure is set when it will not converge.
	failure *failure
	// running counts the tasks that run or have completed, out of wanted. completed counts only the latter.
	running, completed, wanted int
	// monitor is for how much longer the running tasks have to keep running.
	monitor time.Duration
	// starting is when a task entered the state starting; zero if no task is in that state.
	starting time.Time
	// detail says what the service waits for. warnings are problems of tasks that run anyway.
	detail   string
	warnings []string
}

// hasCompleted reports whether all tasks that the service wants have completed.
func (v verdict) hasCompleted() bool {
	if v.wanted == 0 {
		return v.ready
	}
	return v.completed >= v.wanted
}

// failure is why a deploy has failed.
type failure struct {
	summary reason.Message
	kind    api.FailureKind
	state.DeployFailure
}

func (f *failure) as(kind api.FailureKind) *failure {
	f.kind = kind
	return f
}

// ofHook reports whether a pre_start hook has ended the service's update.
func (f *failure) ofHook() bool { return f.kind == api.HookFailed }

// failureOf formats the summary with reason.Sprintf, so plain arguments are public.
func failureOf(s *Service, t *Task, format string, args ...any) *failure {
	f := &failure{summary: reason.Sprintf(format, args...)}
	f.Service = s.Spec.Name
	if t != nil {
		f.Task = t.ID
	}
	return f
}

// judge returns the verdict on a service. It is the only function that decides whether a service works, for deploys
// and for the commands that change one service.
func (r *run) judge(s *Service) verdict {
	c := r.change(s.Spec.Name)
	since := r.Began
	if c != nil {
		since = c.At
	}
	if f := updateFailure(s); f != nil && (c != nil || s.hookPending()) {
		return verdict{failure: f}
	}
	switch {
	case c != nil && !s.NoCertificate.Empty():
		return verdict{failure: failureOf(s, nil, "service %s: %s", s.Spec.Name, s.NoCertificate)}
	case s.Stopped:
		return verdict{detail: waitsToStart, failure: r.overdue(s, r.Moved, waitsToStart)}
	case state.Scheduled(&s.Spec):
		return verdict{ready: true, detail: "waits for its next run"}
	case s.awaitsHook():
		doing, _ := hookState(s)
		return verdict{detail: state.PreStartName + ": " + doing}
	}
	v := r.count(s, since)
	switch {
	case s.updateIs(swarm.UpdateStateUpdating, swarm.UpdateStateRollbackStarted):
		v.ready, v.failure = false, nil // the scheduler decides, by the service's update_config
		if c != nil {
			r.checkSitePorts(s, since, &v)
		}
	case v.failure != nil:
		if r.mayNeedOthers(s, v.failure) {
			v.failure = nil
		}
	case v.running < v.wanted:
		v.failure = r.overdue(s, since, v.detail)
	case v.wanted == 0 && state.ModeOf(s.Spec.Mode).PerNode():
		v.ready = c == nil || r.sw.Now.Sub(since) >= state.DefaultMonitor
		v.warnings = []string{fmt.Sprintf("no node can run service %[1]s. It starts on suitable nodes that join "+
			"later. See `meshswarm service explain %[1]s`", s.Spec.Name)}
	case c != nil:
		r.awaitListener(s, &v)
		r.checkSitePorts(s, since, &v)
	}
	r.awaitAddress(s, since, &v)
	return v
}

// updateFailure returns the failure of an update that the scheduler has paused or rolled back, or nil.
func updateFailure(s *Service) *failure {
	message, kind := s.updateMessage(), api.RolledBack
	switch pointer.Value(s.UpdateStatus).State {
	case swarm.UpdateStatePaused:
		kind = api.UpdatePaused
	case swarm.UpdateStateRollbackPaused:
		kind = api.RollbackPaused
	case swarm.UpdateStateRollbackStarted:
	case swarm.UpdateStateRollbackCompleted:
		cause := cmp.Or(s.Reasons.Of(s.RollbackCause), reason.Public("a failure"))
		message = reason.Sprintf("update rolled back due to %s", cause)
	default:
		return nil
	}
	if message.Code == reason.HookFailed {
		kind = api.HookFailed
	}

	var last *Task
	for i, t := range s.Tasks {
		tooSlow := t.ID == message.ID
		ofUpdate := !t.CreatedAt.Before(s.updateBegan()) && t.Labels[state.LabelHook] != state.OneOffName
		isCause := ofUpdate && (t.failed() || tooSlow)
		if isCause && t.isNewerThan(last) {
			last = &s.Tasks[i]
		}
	}
	f := failureOf(s, last, "service %s: %s", s.Spec.Name, message).as(kind)
	if last != nil && last.failed() { // for a task that was too slow, the message has the cause
		f.Cause = fmt.Sprintf("task %s (%s): %s", last.name(s), last.Status.State, Reason(&last.Task))
	}
	return f
}

// hookState says why an update waits for its hook. isHeldUp is false if the hook is simply running.
func hookState(s *Service) (text string, isHeldUp bool) {
	for _, t := range s.Tasks {
		if t.isHook() && reason.TaskMessage(&t.Task).Code == reason.Unreachable {
			return t.Status.Err, true
		}
	}
	switch last := s.lastHook(); {
	case last == nil:
	case last.failed():
		return "tried again while its stack starts: " + strings.TrimPrefix(Reason(&last.Task), "task: "), true
	case last.unplaceable():
		return last.Status.Err, true
	}
	return "running", false
}

const waitsToStart = "waits for its dependencies"

// count returns the verdict on a service by its tasks alone.
func (r *run) count(s *Service, since time.Time) verdict {
	places := s.places()
	v := verdict{wanted: wantedTasks(s, places)}
	isJob := state.ModeOf(s.Spec.Mode).Job()
	monitored := pointer.Value(pointer.Value(s.UpdateStatus).CompletedAt)
	for _, p := range places {
		t, previous := p.current(), p.lastEnded()
		betweenRounds := !isJob && previous != nil && r.endedWell(s, *previous)
		switch {
		case Finished(&s.Spec, &t.Task), isJob && t.Status.State == swarm.TaskStateComplete:
			v.running++
			v.completed++
		case betweenRounds && !t.runs() && !t.unplaceable() && t.DesiredState != swarm.TaskStateRemove:
			v.running++
		case t.runs() && !isJob:
			v.running++
			wasMonitored := t.CreatedAt.Before(monitored) && t.Crashes == 0
			if !wasMonitored && !betweenRounds {
				v.monitor = max(v.monitor, s.monitor()-r.sw.Now.Sub(t.Since))
			}
			if warning := t.warning(s); warning != "" && !slices.Contains(v.warnings, warning) {
				v.warnings = append(v.warnings, warning)
			}
		case t.DesiredState != swarm.TaskStateRemove:
			if t.Status.State == swarm.TaskStateStarting {
				v.starting = t.Since
			}
			if t.wanted() {
				v.detail = cmp.Or(v.detail, s.awaitedStop(t), t.doing())
			}
			if last, times := r.placeFailure(s, p, since); last != nil && v.failure == nil && !t.runs() {
				v.failure = taskFailure(s, last, times)
			}
		}
	}
	if v.running >= v.wanted {
		v.ready = v.monitor == 0
		v.failure = nil
		v.detail = "checking that they keep running"
	}
	return v
}

// endedWell reports whether a task has exited with code 0 in a service that no client waits for. After a change of the
// service, it must also have lasted for the monitoring period.
func (r *run) endedWell(s *Service, t Task) bool {
	isRestarted := t.Served && s.Spec.TaskTemplate.RestartPolicy == nil
	if t.Status.State != swarm.TaskStateComplete || isRestarted || !state.MayExit(&s.Spec) {
		return false
	}
	return t.Lasted > s.monitor() || r.change(s.Spec.Name) == nil
}

// wantedTasks returns how many tasks of a service should run, or complete.
func wantedTasks(s *Service, places []place) int {
	switch mode := s.Spec.Mode; {
	case mode.ReplicatedJob != nil:
		return int(*cmp.Or(mode.ReplicatedJob.TotalCompletions, mode.ReplicatedJob.MaxConcurrent, new(uint64(1))))
	case mode.GlobalJob != nil:
		return len(places)
	case mode.Global == nil:
		return int(*cmp.Or(pointer.Value(mode.Replicated).Replicas, new(uint64(1))))
	}
	nodes := map[string]bool{}
	for _, t := range s.Tasks {
		if state.IsHook(&t.Task) || t.NodeDown {
			continue
		}
		endedItself := t.UpToDate && (t.failed() || t.Status.State == swarm.TaskStateComplete)
		if t.wanted() || endedItself {
			nodes[t.NodeID] = true
		}
	}
	return len(nodes)
}

func taskFailure(s *Service, last *Task, times int) *failure {
	often := "once"
	if times > 1 {
		often = fmt.Sprintf("%d times", times)
	}
	goal, why := "converge", Reason(&last.Task)
	if state.ModeOf(s.Spec.Mode).Job() {
		goal = "complete"
	} else if last.Status.State == swarm.TaskStateComplete {
		why += "; " + state.OneShotRemedy
	}
	return failureOf(s, last, "service %s does not %s: task %s ended %s (%s): %s", s.Spec.Name, goal, last.name(s),
		often, last.Status.State, reason.Foreign(why)).as(api.TasksFail)
}

// mayNeedOthers reports whether a service that keeps crashing gets more tries, because it may need another service of
// the deploy that is still starting. During an update, the scheduler decides that.
func (r *run) mayNeedOthers(s *Service, f *failure) bool {
	crashed := slices.ContainsFunc(s.Tasks, func(t Task) bool {
		return t.ID == f.Task && t.Status.State == swarm.TaskStateFailed &&
			reason.TaskErr(&t.Task).Code != reason.NeverHealthy
	})
	if !crashed || !slices.ContainsFunc(s.Tasks, Task.wanted) {
		return false
	}
	for _, c := range r.Changes {
		other := r.sw.Services[c.Name]
		if other != nil && other != s && other.isWarmingUp(c, r.sw.Now) {
			return true
		}
	}
	return false
}

// isWarmingUp reports whether no task of a service has failed or exited since its change, and one is about to run or,
// if the service has data, has only just started.
func (s *Service) isWarmingUp(c state.ServiceChange, now time.Time) bool {
	tasks := slices.DeleteFunc(slices.Clone(s.Tasks), func(t Task) bool {
		return !c.Created && t.CreatedAt.Before(c.First)
	})
	isOver := func(t Task) bool {
		return t.failed() || (t.Status.State == swarm.TaskStateComplete && !state.IsHook(&t.Task))
	}
	if slices.ContainsFunc(tasks, isOver) {
		return false
	}
	return slices.ContainsFunc(tasks, func(t Task) bool {
		switch {
		case !t.wanted() || t.ended() || t.unplaceable():
			return false
		case t.runs():
			return s.hasData() && now.Sub(t.Since) < warmUp
		}
		// The new task of an update may in turn be waiting for the service that crashes.
		return c.Created || now.Sub(t.CreatedAt) < warmUp+s.startPeriod()
	})
}

// monitor returns for how long a new task of the service has to run.
func (s *Service) monitor() time.Duration {
	return cmp.Or(pointer.Value(s.Spec.UpdateConfig).Monitor, state.DefaultMonitor)
}

// startPeriod returns the start period of the service's health check, or 0.
func (s *Service) startPeriod() time.Duration {
	return pointer.Value(pointer.Value(s.Spec.TaskTemplate.ContainerSpec).Healthcheck).StartPeriod
}

// overdue returns the failure of a service whose tasks have not come to run within its update timeout, or nil. A job
// may take as long as it needs, except that a command does not wait longer for its node.
func (r *run) overdue(s *Service, since time.Time, detail string) *failure {
	isJob := state.ModeOf(s.Spec.Mode).Job()
	isBusy := false
	var waiting *Task
	for i, t := range s.Tasks {
		if t.isQueued() {
			return nil
		}
		hasAdvanced := t.isHook() || t.runs() || t.isOnItsWay() || (isJob && t.ended())
		if hasAdvanced && t.Since.After(since) {
			since = t.Since // the time of hooks, of a slow rollout and of the node's queue is not the task's
		}
		if t.UpToDate && t.wanted() && !t.runs() && !t.ended() {
			waiting = &s.Tasks[i]
		}
		isBusy = isBusy || (t.wanted() && !t.ended() && !t.unplaceable())
	}

	limit := state.UpdateTimeout(s.Spec.Labels) + s.startPeriod()
	mayGoOn := isJob && (isBusy || waiting == nil || !r.limitsJobs)
	if mayGoOn || r.sw.Now.Sub(since) < limit {
		return nil
	}

	why := cmp.Or(detail, "see `meshswarm service explain "+s.Spec.Name+"`")
	return failureOf(s, waiting, "service %s does not converge: not all its tasks run after %s: %s", s.Spec.Name, limit,
		reason.Foreign(why)).as(api.Overdue)
}
