package deploy

import (
	"slices"

	"github.com/meshswarm/meshswarm/state"
)

// Current returns the number of the deploy whose specs a stack has, or is getting; 0 if there is none.
func Current(history []*state.Deploy) int {
	for _, d := range slices.Backward(history) {
		switch run := d.Run; {
		case run == nil:
			return d.Number
		case run.Undone:
			return run.Previous
		case run.Began.IsZero(), len(run.Changes) == 0 && d.Applied.IsZero(): // it has had no effect
		default:
			return d.Number
		}
	}
	return 0
}

// Worked reports whether a deploy is a version that the stack can return to. A stored entry without Run was carried
// out by a command. Its outcome is often unknown, so it only has to be applied and not to have failed.
func Worked(d *state.Deploy) bool {
	if d.Run != nil {
		return d.Outcome == state.DeploySucceeded
	}
	return d.Outcome != state.DeployFailed && !d.Applied.IsZero()
}

// SameServices reports whether two entries of the history list the same services with the same specs. Those of
// 0.6 lack state.LabelProjectBinds, so it does not count.
func SameServices(a, b []state.DeployedService) bool {
	return slices.EqualFunc(a, b, func(a, b state.DeployedService) bool {
		b.Spec.Labels = state.WithoutProjectBinds(b.Spec.Labels)
		return len(Diff(a.Spec, b.Spec)) == 0
	})
}

// ChangesNothing reports whether a deploy that has been planned leaves everything as it is.
func ChangesNothing(d *state.Deploy) bool {
	return !slices.ContainsFunc(d.Run.Steps, func(s state.DeployStep) bool { return doing[s.Do] != "" })
}

// Found returns the present services of a stack that has no history, in the form of a history entry. That entry lets
// the stack's first recorded deploy, next, be rolled back, too.
func Found(next *state.Deploy, sw *Swarm) (services []state.DeployedService) {
	for _, s := range sw.sorted() {
		spec, _ := s.Running()
		found := Unlisted(spec)
		found.Once = found.Once || slices.ContainsFunc(next.Services, func(w state.DeployedService) bool {
			return w.Once && w.Spec.Name == spec.Name
		})
		services = append(services, found)
	}
	return services
}
