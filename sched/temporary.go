package sched

import (
	"time"

	"github.com/meshswarm/meshswarm/raft/state"
)

// temporaryLife is how long a service with state.LabelTemporary outlasts its last command, so that an admin can read
// the output that its client has missed.
const temporaryLife = time.Hour

// expire removes a temporary service that its client has left behind.
func (o *orchestrator) expire(s *serviceInfo) {
	if s.removed() || s.service.Spec.Labels[state.LabelTemporary] == "" {
		return
	}
	b := o.b
	used := b.past(s.service.CreatedAt)
	for _, p := range s.places {
		for _, t := range p.tasks {
			if live(t) {
				return
			}
			used = later(used, b.endOf(t))
		}
	}
	if end := used.Add(temporaryLife); end.After(b.now) {
		b.wakeAt(s.id, end)
		return
	}
	c := *s.service
	c.PendingDelete = true
	b.put(&c)
	b.wakeAt(s.id, b.now)
}
