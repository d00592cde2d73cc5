package state

import (
	"maps"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"
)

// Confinement limits the tasks of a deployer's stacks. It is no part of a spec, so no deploy, update or rollback can
// take it away: Service.Revision adds it.
type Confinement struct {
	// Constraints are placement constraints that apply besides a service's own.
	Constraints []string `json:"Constraints,omitempty"`
	// Memory is the highest memory limit of a task, in bytes. Such a task reserves no memory, because any number of
	// replicas and stacks could otherwise reserve all of a node's.
	Memory int64 `json:"Memory,omitempty"`
	// PublicOnly narrows each task's egress list to public addresses. Like that list, it is no part of a revision, so
	// it restarts nothing: nodes get it with the service's labels.
	PublicOnly bool `json:"PublicOnly,omitempty"`
	// Sleep is the longest time for which the stack stays awake while it is idle (Service.SleepAfter).
	Sleep time.Duration `json:"Sleep,omitempty"`
}

// confine returns a spec within the limits. The argument is not modified.
func (c Confinement) confine(t swarm.TaskSpec) swarm.TaskSpec {
	if len(c.Constraints) > 0 {
		t.Placement = copyOf(t.Placement)
		t.Placement.Constraints = slices.Concat(t.Placement.Constraints, c.Constraints)
	}
	if c.Memory == 0 {
		return t
	}
	r := copyOf(t.Resources)
	t.Resources = r
	r.Limits = copyOf(r.Limits)
	if r.Limits.MemoryBytes <= 0 || r.Limits.MemoryBytes > c.Memory {
		r.Limits.MemoryBytes = c.Memory
	}
	if r.Reservations != nil {
		r.Reservations = copyOf(r.Reservations)
		r.Reservations.MemoryBytes = 0
	}
	if t.ContainerSpec == nil {
		return t
	}
	swap, _ := ParseSwap(t.ContainerSpec.Labels) // the spec was validated
	if swap.Bytes != nil && (*swap.Bytes < 0 || *swap.Bytes > c.Memory) {
		t.ContainerSpec = copyOf(t.ContainerSpec)
		t.ContainerSpec.Labels = maps.Clone(t.ContainerSpec.Labels)
		delete(t.ContainerSpec.Labels, LabelSwap)
	}
	return t
}

// copyOf returns a shallow copy of what p points to, or a new zero value.
func copyOf[T any](p *T) *T {
	if p == nil {
		return new(T)
	}
	return new(*p)
}
