package state

import (
	"maps"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"
)

// The conditions of depends_on, as Condition.Is has them.
const (
	ConditionStarted   = "service_started"
	ConditionHealthy   = "service_healthy"
	ConditionCompleted = "service_completed_successfully"
)

// OrderWait is how long a task waits for its place in a TaskOrder, when it starts and when it stops.
const OrderWait = 5 * time.Minute

// TaskOrder is where the tasks of a service stand in their stack's depends_on. Both lists include the services that are
// connected only through others, because those between them may have no task to wait for.
type TaskOrder struct {
	// Needs has the services that start first.
	Needs []Condition `json:"Needs,omitempty"`
	// Dependents has the names of the services that stop first.
	Dependents []string `json:"Dependents,omitempty"`
}

// Equal reports whether both orders have the same lists.
func (o TaskOrder) Equal(other TaskOrder) bool {
	return slices.Equal(o.Needs, other.Needs) && slices.Equal(o.Dependents, other.Dependents)
}

// IsMetIn reports whether a task that has not ended meets the condition in its present state.
func (c Condition) IsMetIn(at swarm.TaskState) bool {
	switch c.Is {
	case ConditionCompleted:
		return false
	case ConditionStarted:
		return Rank(at) >= Rank(swarm.TaskStateStarting)
	}
	return at == swarm.TaskStateRunning
}

// TaskOrder returns the order of a service's tasks. It is empty outside a stack.
func (v View) TaskOrder(s *Service) TaskOrder {
	stack := s.Spec.Labels[LabelStack]
	if stack == "" {
		return TaskOrder{}
	}
	return OrderOf(v.Deploys(stack), s.Spec.Name)
}

// OrderOf returns the order of a service's tasks according to its stack's history.
func OrderOf(history []*Deploy, service string) TaskOrder {
	after := Dependencies(history)
	return TaskOrder{Needs: NeedsOf(after, service, nil), Dependents: dependentsOf(after, service)}
}

// NeedsOf returns the conditions on the way from a service to all that it depends on, the nearest first. The way ends
// at a service for which runs is true, because that has passed its own conditions. runs may be nil.
func NeedsOf(after map[string][]Condition, service string, runs func(service string) bool) (needs []Condition) {
	seen := map[Condition]bool{}
	for next := slices.Clone(after[service]); len(next) > 0; next = next[1:] {
		c := next[0]
		if seen[c] || c.Service == service {
			continue
		}
		seen[c] = true
		needs = append(needs, c)
		if runs != nil && runs(c.Service) {
			continue
		}

		for _, further := range after[c.Service] {
			further.Optional = further.Optional || c.Optional
			next = append(next, further)
		}
	}
	return needs
}

// dependentsOf returns the sorted names of the services that depend on a service.
func dependentsOf(after map[string][]Condition, service string) []string {
	direct := map[string][]string{}
	for name, conditions := range after {
		for _, c := range conditions {
			direct[c.Service] = append(direct[c.Service], name)
		}
	}

	found := map[string]bool{}
	for next := slices.Clone(direct[service]); len(next) > 0; next = next[1:] {
		if name := next[0]; !found[name] && name != service {
			found[name] = true
			next = append(next, direct[name]...)
		}
	}
	return slices.Sorted(maps.Keys(found))
}

// Dependencies returns the depends_on of a stack's services, by name. The newest deploy that lists a service counts,
// except a rollback, which has no order. There is no cycle, because a service depends only on those that the same
// deploy lists before it.
func Dependencies(history []*Deploy) map[string][]Condition {
	after := map[string][]Condition{}
	for _, d := range history {
		if d.Run == nil || d.Restores != 0 {
			continue
		}
		for _, listed := range d.Run.Listed {
			after[listed.Name] = listed.After
		}
	}
	return after
}
