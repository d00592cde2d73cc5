package converge

import (
	"context"
	"fmt"
	"strings"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// HookFailed reports whether the message of an update says that a pre_start hook has ended it.
func HookFailed(message string) bool { return strings.Contains(message, state.PreStartFailed) }

// showHook has a line for pre_start, while the update waits for it and afterwards. It reports whether it does wait.
func (w *Watch) showHook(ctx context.Context, s *snapshot) bool {
	waits := s.status != nil && s.status.Message == state.PreStartRuns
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
	for _, t := range tasks {
		if state.IsHook(&t) && t.Status.Message == state.UnreachableMessage {
			return t.Status.Err
		}
	}
	return "running"
}

// hookFailure is the error for an update that a hook has paused.
func (w *Watch) hookFailure(ctx context.Context, s *snapshot) error {
	return fmt.Errorf("service %[1]s: %[2]s%[3]s\nNo task has got the new spec. See `meshswarm service logs %[1]s`; "+
		"the next deploy or `meshswarm service update` tries again", s.service.Spec.Name, s.status.Message,
		w.lastFailure(ctx, s))
}
