package control

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/state"
)

// Data has one stack as its writer: a deploy that makes its stack a second one is refused, unless the user confirms it.
// Nothing is stored for that, because the stack's specs show afterwards that it shares the data. A deploy is checked
// when it is submitted, and from then on its specs count against other stacks.

// writerRefusals refuses the specs that would make their stack a second writer, unless that is confirmed. A deployer
// cannot confirm it for a stack outside its scope, and gets an error that does not name that stack.
func (b *Backend) writerRefusals(
	v state.View, links pathLinks, isConfirmed bool, specs ...*swarm.ServiceSpec,
) (refused []refusal) {
	for _, s := range findShared(v, links, specs) {
		switch {
		case b.scope != nil && !b.scope.HasStack(s.first.stack()):
			return []refusal{{s.second.spec.Name, errOthers}}
		case !isConfirmed:
			refused = append(refused, refusal{s.second.spec.Name, apierr.Conflict("%s: two writers can corrupt the "+
				"files, so give this stack its own, or mount it read-only. If both stacks are meant to write there, "+
				"run `meshswarm deploy` once with --share-data", s)})
		}
	}
	return refused
}

// serializeWriters adds an update of the swarm's object to ops that submit a deploy with new places to write to. The
// deploys of two stacks have no other object in common, so both would pass the gate on the same view.
func serializeWriters(v state.View, ops []state.Op) []state.Op {
	writesElsewhere := func(s state.DeployedService) bool {
		data := ownData(&s.Spec)
		old := v.ServiceByName(s.Spec.Name)
		if old == nil || len(data) == 0 {
			return len(data) > 0
		}
		isPlacedAlike := slices.Equal(constraintsOf(&old.Spec), constraintsOf(&s.Spec))
		return !isPlacedAlike || !slices.Equal(ownData(&old.Spec), data)
	}
	submitsWriter := func(op state.Op) bool {
		d, isDeploy := op.Object.(*state.Deploy)
		return isDeploy && op.Action == state.Create && slices.ContainsFunc(d.Services, writesElsewhere)
	}
	updatesSwarm := func(op state.Op) bool { return op.Object.Kind() == state.KindCluster }

	if v.Cluster() == nil || !slices.ContainsFunc(ops, submitsWriter) || slices.ContainsFunc(ops, updatesSwarm) {
		return ops
	}
	return append(ops, updateOp(v.Cluster().Clone()))
}
