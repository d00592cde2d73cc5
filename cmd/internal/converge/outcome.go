package converge

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
)

// unfinished returns the error of a wait that ends while the swarm goes on with the change.
func (w *Watch) unfinished(cause error) error {
	name := w.Service
	if w.first != nil {
		name = w.first.Name
	}
	return &command.IncompleteError{Err: cause, Remaining: fmt.Sprintf("The change goes on in the background. "+
		"`meshswarm service explain %s` shows how far it is.", name)}
}

// superseded returns an error if somebody else has changed what the command waits for.
func (w *Watch) superseded(s *swarm.Service) error {
	if w.first == nil {
		w.first = new(s.Spec)
	}

	isStopped := s.Spec.Labels[state.LabelStackState] == state.StackStopped
	wasStopped := w.first.Labels[state.LabelStackState] == state.StackStopped
	replicas := pointer.Value(s.Spec.Mode.Replicated).Replicas
	isRescaled := w.Replicas != nil && replicas != nil && *replicas != *w.Replicas
	isUndone := !w.Rollback && isRollback(s.UpdateStatus) // updateStatus reports that, with its cause
	isReplaced := w.OwnSpec && !isUndone && !state.SameJSON(w.first.TaskTemplate, s.Spec.TaskTemplate)

	var how string
	switch {
	case isStopped && !wasStopped:
		how = "stopped with its stack"
	case isRescaled:
		how = fmt.Sprintf("scaled to %d", *replicas)
	case isReplaced:
		how = "changed again"
	default:
		return nil
	}
	return &command.IncompleteError{
		Err:       fmt.Errorf("service %s was %s before this change had succeeded", s.Spec.Name, how),
		Remaining: fmt.Sprintf("`meshswarm service ps %s` shows what runs now.", s.Spec.Name),
	}
}

func isRollback(status *swarm.UpdateStatus) bool {
	return slices.Contains([]swarm.UpdateState{
		swarm.UpdateStateRollbackStarted, swarm.UpdateStateRollbackPaused, swarm.UpdateStateRollbackCompleted,
	}, pointer.Value(status).State)
}

// hasEndedUnseen reports whether an update has completed before the first poll, and has left nothing to check.
func (w *Watch) hasEndedUnseen(ctx context.Context, s *snapshot) (bool, error) {
	if w.lines != nil {
		return false, nil
	}

	seen := *s
	if err := w.readTasks(ctx, &seen); err != nil {
		return false, err
	}
	return !seen.hasFailures() && !seen.isNowhere(), nil
}

// hasFailures reports whether a task of the update has failed. An update completes in spite of that if its failure
// action is continue, or its failure ratio allows it.
func (s *snapshot) hasFailures() bool {
	began := pointer.Value(pointer.Value(s.status).StartedAt)
	return slices.ContainsFunc(s.tasks, func(t swarm.Task) bool {
		hasFailed := t.Status.State == swarm.TaskStateFailed || t.Status.State == swarm.TaskStateRejected
		return hasFailed && !t.CreatedAt.Before(began)
	})
}

// isNowhere reports whether a global service or job has no task on any node.
func (s *snapshot) isNowhere() bool {
	isPerNode := s.service.Spec.Mode.Global != nil || s.service.Spec.Mode.GlobalJob != nil
	return isPerNode && len(s.tasks) == 0
}

// noNodes ends the wait for a global service that has found no node for a while. That is a failure, unless the command
// has left its placement as it was.
func (w *Watch) noNodes(s *snapshot) (done bool, err error) {
	isUpdating := s.updateIs(swarm.UpdateStateUpdating, swarm.UpdateStateRollbackStarted)
	if isUpdating || time.Since(w.began) < state.DefaultMonitor {
		return false, nil
	}

	spec, previous := s.service.Spec, s.service.PreviousSpec
	hadSamePlaces := previous != nil && slices.Equal(constraints(previous), constraints(&spec))
	if hadSamePlaces && !isJob(s.service) {
		w.warnings = append(w.warnings, fmt.Sprintf("no node can run service %[1]s. It starts on suitable nodes that "+
			"join later. See `meshswarm service explain %[1]s`", spec.Name))
		return true, nil
	}
	return false, &command.IncompleteError{
		Err:       fmt.Errorf("no node can run service %[1]s: see `meshswarm service explain %[1]s`", spec.Name),
		Remaining: "It starts on suitable nodes that join later. If that is what you want, use --detach.",
	}
}

func constraints(spec *swarm.ServiceSpec) []string {
	return pointer.Value(spec.TaskTemplate.Placement).Constraints
}

// stuck returns an error if tasks are missing outside an update, and no further one has come to run for too long. A job
// may take as long as it needs while one of its tasks runs.
func (w *Watch) stuck(s *snapshot) error {
	why := fmt.Sprintf("%d out of %d tasks", s.running, s.wanted)
	isWorking := s.running == s.wanted
	for _, t := range s.tasks {
		switch {
		case !live(t) || Ended(t.Status.State):
		case t.Status.State == swarm.TaskStateRunning:
			isWorking = isWorking || isJob(s.service)
		default:
			why = cmp.Or(deploy.Reason(&t), why)
		}
	}

	if isWorking || s.running > w.mostRunning {
		w.advanced = time.Now()
		w.mostRunning = max(w.mostRunning, s.running)
	}
	return w.overdue(s, why)
}

// overdue returns an error if the wait has not advanced within the time that an update would give a task.
func (w *Watch) overdue(s *snapshot, why string) error {
	spec := &s.service.Spec
	check := pointer.Value(pointer.Value(spec.TaskTemplate.ContainerSpec).Healthcheck)
	limit := state.UpdateTimeout(spec.Labels) + check.StartPeriod
	if time.Since(w.advanced) < limit {
		return nil
	}
	return w.unfinished(fmt.Errorf("service %s does not converge: not all its tasks run after %s: %s", spec.Name,
		limit, why))
}
