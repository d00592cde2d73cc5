package control

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/go-units"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/access/scope"
	"github.com/meshswarm/meshswarm/sched"
	"github.com/meshswarm/meshswarm/sched/constraint"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// A service records the state.Confinement of its stack's deployers whenever it is created or updated, and whenever a
// deployer is added or changed. Removing a deployer changes no service, so that replacing an access file restarts
// nothing.

// confine gives a new or changed service the limits of its stack.
func (b *Backend) confine(s *state.Service) error {
	_, whole, err := b.wholeView() // a deployer's view has no users
	if err != nil {
		return err
	}
	s.Confinement = scope.ConfinementOf(whole, s.Spec.Labels[state.LabelStack])

	if why := state.WhyNoSleep(&s.Spec); why != "" && s.Confinement.Sleep > 0 {
		return apierr.Invalid("service %s has %s, with which it cannot sleep: remove that, because an admin requires "+
			"the stack to sleep when it is idle", s.Spec.Name, why)
	}
	return nil
}

// confinementWarnings says which of the memory that a service asks for it does not get.
func confinementWarnings(s *state.Service) (warnings []string) {
	limit, asked := s.Confinement.Memory, s.Spec.TaskTemplate.Resources
	if limit == 0 || asked == nil {
		return nil
	}
	because := "an admin has limited the tasks of this stack to " + units.BytesSize(float64(limit))
	if l := asked.Limits; l != nil && l.MemoryBytes > limit {
		warnings = append(warnings, fmt.Sprintf("service %s gets less than its memory limit of %s: %s", s.Spec.Name,
			units.BytesSize(float64(l.MemoryBytes)), because))
	}
	if r := asked.Reservations; r != nil && r.MemoryBytes > 0 {
		warnings = append(warnings, fmt.Sprintf("service %s reserves no memory: %s", s.Spec.Name, because))
	}
	return warnings
}

// checkScopeLimits refuses a scope, which may be nil, with limits that the swarm cannot apply.
func checkScopeLimits(s *state.Scope) error {
	if s == nil {
		return nil
	}
	if err := constraint.Check(s.Confinement.Constraints); err != nil {
		return apierr.Invalid("%w", err)
	}
	return nil
}

// reviewConfinement checks what the limits of a new or changed deployer mean for the swarm. users are all users after
// the change, and scopes those of the deployer before and after it. Without force, it refuses to replace tasks.
func reviewConfinement(v state.View, users []state.User, force bool, scopes ...*state.Scope) ([]string, error) {
	var replaced []string
	for _, old := range servicesIn(v, scopes) {
		s := *old
		s.Confinement = scope.ConfinementBy(users, s.Spec.Labels[state.LabelStack])
		if why := whyNotConfinable(&s.Spec); why != "" && s.Confinement.PublicOnly {
			return nil, apierr.Conflict("service %s has %s, so it cannot be confined to public addresses: change or "+
				"remove the service first", s.Spec.Name, why)
		}
		if why := state.WhyNoSleep(&s.Spec); why != "" && s.Confinement.Sleep > 0 {
			return nil, apierr.Conflict("service %s has %s, so it cannot sleep: change or remove the service first",
				s.Spec.Name, why)
		}
		if replacesTasks(v, &s, old) {
			replaced = append(replaced, s.Spec.Name)
		}
	}
	slices.Sort(replaced)
	if len(replaced) > 0 && !force {
		return nil, apierr.Conflict("these limits would replace the tasks of %s. A task whose volume is on an "+
			"excluded node does not start until you move the volume: accept that with --force",
			reason.Clip(strings.Join(replaced, ", "), 1000))
	}
	if why := whyNoNode(v, scopes[len(scopes)-1].Confinement); why != "" {
		return []string{"warning: " + why + ", so the tasks of the deployer's stacks cannot start"}, nil
	}
	return nil, nil
}

// whyNoNode returns why no node can run a task within the limits, or "".
func whyNoNode(v state.View, c state.Confinement) string {
	allows := sched.Placeable(&swarm.Placement{Constraints: c.Constraints})
	nodes := slices.DeleteFunc(v.Nodes(), func(n *state.Node) bool { return !allows(n) })
	canLimit := func(n *state.Node) bool { return state.CanLimit(&n.Description, state.LimitMemory) }
	switch {
	case len(nodes) == 0:
		return "no node satisfies " + strings.Join(c.Constraints, " and ")
	case c.Memory > 0 && !slices.ContainsFunc(nodes, canLimit):
		return "none of the allowed nodes can limit memory (`meshswarm doctor` says why)"
	}
	return ""
}

// servicesIn returns the services of the stacks in any of the scopes.
func servicesIn(v state.View, scopes []*state.Scope) []*state.Service {
	return slices.DeleteFunc(v.Services(), func(s *state.Service) bool {
		covers := func(in *state.Scope) bool { return in.HasStack(s.Spec.Labels[state.LabelStack]) }
		return !visibleService(s) || !slices.ContainsFunc(scopes, covers)
	})
}

// replacesTasks reports whether a running task has to go if a service changes from old to s.
func replacesTasks(v state.View, s, old *state.Service) bool {
	if s.Mode().Job() || state.SameJSON(s.Revision(), old.Revision()) {
		return false
	}
	stays := sched.UpToDate(old.Revision(), s.Revision())
	return slices.ContainsFunc(v.TasksByService(s.ID), func(t *state.Task) bool {
		return t.ShouldRun() && mayRun(v, t) && !stays(v.Node(t.NodeID))
	})
}

// reconfine gives the existing services of the scopes' stacks their present limits. Each has its own transaction,
// because all of them may not fit into a batch.
func (b *Backend) reconfine(scopes ...*state.Scope) (failure error) {
	_, v, err := b.View()
	if err != nil {
		return err
	}
	for _, listed := range servicesIn(v, scopes) {
		err := b.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
			return b.reconfineOps(v, v.Service(listed.ID)), nil
		})
		if err != nil {
			failure = cmp.Or(failure, fmt.Errorf("service %s does not have the new limits: %w", listed.Spec.Name, err))
		}
	}
	return failure
}

// reconfineOps is reconfine for one service, which may be nil.
func (b *Backend) reconfineOps(v state.View, old *state.Service) []state.Op {
	if old == nil || !visibleService(old) {
		return nil
	}
	s := old.Clone()
	s.Confinement = scope.ConfinementOf(v, s.Spec.Labels[state.LabelStack])
	switch {
	case state.SameJSON(s.Confinement, old.Confinement):
		return nil
	case state.SameJSON(s.Revision(), old.Revision()):
		return []state.Op{updateOp(s)}
	case s.Mode().Job(): // it does not run again for this
		s.SpecVersion++
		return []state.Op{specUpdateOp(s), {Action: state.Create, Object: s.Revision()}}
	}
	if replacesTasks(v, s, old) && !updating(old) { // tasks that fail within the limits must not bring back older code
		s.PreviousSpec, s.PreviousRegistryAuth = nil, ""
	}
	s.KeepPorts(old, revisionsOf(v, old))
	const rollback = false
	return b.serviceUpdate(s, old, rollback)
}
