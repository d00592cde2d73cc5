package converge

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// showHook shows a line for pre_start, while the update waits for the hook and afterwards. It reports whether the
// update is waiting.
func (w *Watch) showHook(ctx context.Context, s *snapshot) bool {
	waits := s.status != nil && s.updateMessage().Code == reason.HookRuns
	switch {
	case waits:
		w.show.Set(state.PreStartName, w.hookState(ctx, s))
		w.show.Flush()
	case w.hooked:
		w.show.Set(state.PreStartName, "complete")
	}
	w.hooked = waits
	return waits
}

// hookState says why an update waits for its hook.
func (w *Watch) hookState(ctx context.Context, s *snapshot) string {
	tasks, _ := w.node.TaskList(ctx, swarm.TaskListOptions{ // it only adds a detail
		Filters: filters.NewArgs(filters.Arg("service", s.service.ID)),
	})
	var last swarm.Task
	for _, t := range tasks {
		if t.Labels[state.LabelHook] != state.PreStartName {
			continue
		} else if reason.TaskMessage(&t).Code == reason.Unreachable {
			return t.Status.Err
		} else if t.CreatedAt.After(last.CreatedAt) {
			last = t
		}
	}
	switch {
	case last.CreatedAt.Before(pointer.Value(s.status.StartedAt)):
	case last.Status.State == swarm.TaskStateFailed:
		if w.retried[0] != last.ID {
			lines := append([]string{""}, LastLines(ctx, w.node, last)...)
			cause := cmp.Or(lines[len(lines)-1], strings.TrimPrefix(deploy.Reason(&last), "task: "))
			w.retried = [2]string{last.ID, "tried again while its stack starts: " + output.Ellipsis(cause, 200)}
		}
		return w.retried[1]
	case last.Status.State == swarm.TaskStatePending && last.Status.Err != "":
		return last.Status.Err
	}
	return "running"
}

// hookFailure is the error for an update that a hook has paused.
func (w *Watch) hookFailure(ctx context.Context, s *snapshot) error {
	return fmt.Errorf("service %[1]s: %[2]s%[3]s\nNo task was updated. See `meshswarm service logs %[1]s`; the next "+
		"deploy or `meshswarm service update` tries again", s.service.Spec.Name, s.status.Message,
		w.lastFailure(ctx, s))
}
