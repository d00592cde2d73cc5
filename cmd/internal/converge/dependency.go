package converge

import (
	"context"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/compose"
)

// ConditionMet polls once whether a service meets the condition of a dependency. For started and healthy that takes
// one running task, which has passed its health check if there is one. Starting tells of those that have not yet.
func (w *Watch) ConditionMet(ctx context.Context, condition string) (bool, error) {
	var s snapshot
	var err error
	if s.service, _, err = w.node.ServiceInspectWithRaw(ctx, w.Service, swarm.ServiceInspectOptions{}); err != nil {
		return false, err
	}
	s.status = w.currentUpdate(s.service.UpdateStatus)
	if _, err := w.updateStatus(ctx, &s); err != nil {
		return false, err
	}
	if w.showHook(ctx, &s) {
		return false, nil
	}
	if err := w.readTasks(ctx, &s); err != nil {
		return false, err
	}
	complete := 0
	if isJob(s.service) {
		if w.updateJobLines(&s) {
			return true, nil
		}
	} else {
		w.updateLines(&s)
		for _, t := range currentTasks(&s) {
			if t.Status.State == swarm.TaskStateComplete {
				complete++
			}
			if t.Status.State == swarm.TaskStateStarting && w.Starting.IsZero() {
				w.Starting = time.Now()
			}
		}
	}
	none := s.service.Spec.Mode.Replicated != nil && s.wanted == 0
	switch condition {
	case compose.Completed:
		if none || s.wanted > 0 && complete >= s.wanted {
			return true, nil
		}
	default:
		if none || s.running > 0 || s.service.Spec.Mode.Global != nil && len(s.tasks) == 0 && w.noNodes(&s) {
			return true, nil
		}
	}
	return false, w.persistentFailure(&s)
}
