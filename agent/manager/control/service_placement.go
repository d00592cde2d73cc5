package control

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/sched"
	"github.com/meshswarm/meshswarm/state"
)

// checkRebalance rejects a rebalancing while the service's tasks are being replaced anyway.
func checkRebalance(s *state.Service) error {
	name := s.Spec.Name
	if m := state.ModeOf(s.Spec.Mode); m != state.ModeReplicated {
		return apierr.Invalid("service %s is in %s mode: only replicated services can be rebalanced", name, m)
	}
	if err := checkStarted(s); err != nil {
		return err
	}
	if s.Rebalance != nil {
		return apierr.Conflict("service %s is being rebalanced already: %d tasks are to move", name,
			len(s.Rebalance.Tasks))
	}
	if s.UpdateStatus == nil {
		return nil
	}
	switch s.UpdateStatus.State {
	case swarm.UpdateStateUpdating, swarm.UpdateStateRollbackStarted:
		return apierr.Conflict("service %s is being updated: rebalance it when the update has finished", name)
	case swarm.UpdateStatePaused, swarm.UpdateStateRollbackPaused:
		return apierr.Conflict("the last update of service %s is paused (%s): update it again or roll it back, then "+
			"rebalance it", name, s.UpdateStatus.Message)
	}
	return nil
}

func (r request) explainService() (any, error) {
	svc, err := FindService(r.view, r.object)
	if err != nil {
		return nil, err
	}
	return sched.Explain(r.view, svc.ID, r.Now())
}

func (r request) pinnedTasks() (any, error) {
	n, err := FindNode(r.view, r.object)
	if err != nil {
		return nil, err
	}
	return append([]string{}, sched.Pinned(r.view, n.ID, r.Now())...), nil
}

// rebalance requests the fewest moves that spread a service evenly, by the rules of its updates.
func (r request) rebalance() (any, error) {
	var moves []state.Move
	err := r.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		moves = []state.Move{}
		old, err := FindService(v, r.object)
		if err != nil {
			return nil, err
		}
		if err := checkRebalance(old); err != nil {
			return nil, err
		}
		now := r.Now()
		plan, err := sched.PlanRebalance(v, old.ID, now)
		if errors.Is(err, sched.ErrUpdateUnfinished) {
			return nil, apierr.Conflict("%w", err)
		}
		if err != nil || len(plan) == 0 {
			return nil, err
		}
		moves = plan
		s := old.Clone()
		s.Rebalance = &state.Rebalance{Requested: now}
		for _, m := range plan {
			s.Rebalance.Tasks = append(s.Rebalance.Tasks, m.TaskID)
		}
		// This does not count as a change of the spec, so that it does not put a user's update out of sequence.
		return []state.Op{updateOp(s)}, nil
	})
	return api.RebalanceResponse{Moves: moves}, err
}

// ignoredOptions returns the options of a spec that some of the nodes in its placement ignore (state.EffectiveSpec),
// and those that all of them ignore.
func ignoredOptions(v state.View, s *swarm.ServiceSpec) (bySome, byAll []string) {
	if s == nil {
		return nil, nil
	}
	spec := state.TaskSpecOf(s)
	fits := sched.Placeable(s.TaskTemplate.Placement)
	nodes := 0
	count := map[string]int{}
	for _, n := range v.Nodes() {
		if fits(n) {
			nodes++
			_, ignored := state.EffectiveSpec(spec, &n.Description)
			for _, o := range ignored {
				count[o]++
			}
		}
	}
	bySome = slices.Sorted(maps.Keys(count))
	return bySome, slices.DeleteFunc(slices.Clone(bySome), func(o string) bool { return count[o] < nodes })
}

// checkOptions rejects options that none of a service's nodes supports. A service that already runs without such an
// option may keep it, and roll back to it. One without replicas is only warned. old is nil for a new service.
func checkOptions(v state.View, s, old *state.Service) error {
	if r := s.Spec.Mode.Replicated; r != nil && r.Replicas != nil && *r.Replicas == 0 {
		return nil
	}
	_, added := ignoredOptions(v, &s.Spec)
	added = slices.DeleteFunc(added, state.IsDispensable)
	if old != nil && len(added) > 0 {
		had, _ := ignoredOptions(v, &old.Spec)
		before, _ := ignoredOptions(v, old.PreviousSpec)
		had = append(had, before...)
		added = slices.DeleteFunc(added, func(o string) bool { return slices.Contains(had, o) })
	}
	if len(added) == 0 {
		return nil
	}
	engine, remedy := state.ExplainIgnored(added)
	return apierr.Invalid("%s on the nodes of service %s does not support %s: %s", engine, s.Spec.Name,
		strings.Join(added, ", "), remedy)
}

// optionWarnings names the ignored options that checkOptions has accepted.
func optionWarnings(v state.View, s *state.Service) []string {
	ignored, _ := ignoredOptions(v, &s.Spec)
	if len(ignored) == 0 {
		return nil
	}
	return warnings(state.IgnoredWarning(s.Spec.Name, ignored))
}
