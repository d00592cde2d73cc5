package stack

import (
	"context"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/internal/converge"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

// addServices queues the removal of services. A removed service gets no new connections, so each is removed only after
// the tasks of its dependents have ended. All those waits together take at most state.OrderWait.
func (r *stackRemoval) addServices(ctx context.Context, services []swarm.Service) error {
	patience, cancel := context.WithTimeout(ctx, state.OrderWait)
	defer cancel()

	// A service has more dependents than each of its dependents has.
	dependents := map[string][]string{}
	for _, s := range services {
		dependents[s.ID] = state.OrderOf(r.history, s.Spec.Name).Dependents
	}
	slices.SortStableFunc(services, func(a, b swarm.Service) int {
		return len(dependents[a.ID]) - len(dependents[b.ID])
	})

	// The history has the order, which a command that is repeated after an interruption needs again.
	hasOrder := slices.ContainsFunc(services, func(s swarm.Service) bool { return len(dependents[s.ID]) > 0 })
	if at := slices.Index(r.queue, objectRemoval{kind: kindHistory}); hasOrder && at >= 0 {
		r.queue = slices.Delete(r.queue, at, at+1)
		defer r.add(objectRemoval{kind: kindHistory})
	}

	for i, s := range services {
		// An interrupted command may have removed a dependent, whose name its tasks no longer tell.
		stopsFirst := func(id string) bool {
			at := slices.IndexFunc(services, func(other swarm.Service) bool { return other.ID == id })
			return at < 0 || (at < i && slices.Contains(dependents[s.ID], services[at].Spec.Name))
		}
		if len(dependents[s.ID]) > 0 {
			if err := r.send(ctx); err != nil {
				return err
			}
			r.awaitStop(patience, stopsFirst)
		}

		r.add(objectRemoval{kind: "service", name: s.Spec.Name, id: s.ID})
	}
	return nil
}

// awaitStop waits until no task is running whose service's ID stopsFirst, or until ctx ends. It gives up after any
// failure, because the stack has to go even if its order cannot be kept.
func (r *stackRemoval) awaitStop(ctx context.Context, stopsFirst func(service string) bool) {
	runs := func(t swarm.Task) bool {
		return t.Status.State == swarm.TaskStateRunning && stopsFirst(t.ServiceID)
	}

	for len(r.failed) == 0 {
		tasks, err := r.node.TaskList(ctx, swarm.TaskListOptions{Filters: ofStack(r.stack)})
		if err != nil || !slices.ContainsFunc(tasks, runs) || ctxtime.Sleep(ctx, converge.Poll) != nil {
			return
		}
	}
}
