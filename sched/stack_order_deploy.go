package sched

import (
	"iter"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// changingDeploy returns the unfinished deploy that has changed a service, or nil.
func (st *stackOrder) changingDeploy(s *serviceInfo) *state.Deploy {
	isChange := func(c state.ServiceChange) bool { return c.Name == s.service.Spec.Name }
	for _, d := range st.stackHistory(s) {
		if d.Unfinished() && slices.ContainsFunc(d.Run.Changes, isChange) {
			return d
		}
	}
	return nil
}

// dependsOn reports whether the depends_on of a service names another one.
func (st *stackOrder) dependsOn(s, other *serviceInfo) bool {
	after := state.Dependencies(st.stackHistory(s))[s.service.Spec.Name]
	return slices.ContainsFunc(after, func(c state.Condition) bool { return c.Service == other.service.Spec.Name })
}

// startedWith yields the tasks that the deploy of s has started for other services, and that s may need. Compose files
// often lack a depends_on, so it leaves out only the services that depend on s, tasks that have ended or find no
// node, and the successors of tasks that have done their work.
func (st *stackOrder) startedWith(s *serviceInfo) iter.Seq2[*serviceInfo, *state.Task] {
	return func(yield func(*serviceInfo, *state.Task) bool) {
		d := st.changingDeploy(s)
		if d == nil {
			return
		}
		for _, c := range d.Run.Changes {
			other := st.sibling(s, c.Name)
			if other == nil || other == s || state.Scheduled(&other.service.Spec) || st.dependsOn(other, s) {
				continue
			}
			for _, p := range other.places {
				for _, t := range p.tasks {
					if t.OneOff || t.CreatedAt.Before(c.First) {
						continue
					}
					if t.Status.State == swarm.TaskStateComplete && !t.Hook {
						break
					}
					findsNoNode := t.NodeID == "" && t.Status.Err != ""
					if underway(t) && !findsNoNode && !yield(other, t) {
						return
					}
				}
			}
		}
	}
}
