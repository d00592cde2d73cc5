package control

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/state"
)

// Data has one stack as its writer: a deploy that makes its stack a second one is refused, unless the user confirms it.
// Nothing is stored for that, because the stack's specs show afterwards that it shares the data. A deploy is checked
// when it is submitted, and from then on its specs count against other stacks.

// checkWriters refuses specs of a deploy that would make their stack a second writer, unless that is confirmed.
func (b *Backend) checkWriters(v state.View, links pathLinks, isConfirmed bool, specs ...*swarm.ServiceSpec) error {
	shared, err := b.newlyShared(v, links, specs...)
	if err != nil || isConfirmed {
		return err
	}

	var refusals []error
	for _, s := range shared {
		refusals = append(refusals, fmt.Errorf("%s: two writers can corrupt the files, so give this stack its own, "+
			"or mount it read-only. If both stacks are meant to write there, run `meshswarm deploy` once with "+
			"--share-data", s))
	}
	if len(refusals) == 0 {
		return nil
	}
	return apierr.Conflict("%w", errors.Join(refusals...))
}

// writerWarnings is checkWriters for a request about one service. Docker's API has no way to confirm anything, and its
// clients rely on Swarm's behaviour, so the request itself counts as the confirmation.
func (b *Backend) writerWarnings(v state.View, spec *swarm.ServiceSpec) (warnings []string, _ error) {
	if b.isPartOfDeploy {
		return nil, nil
	}

	shared, err := b.newlyShared(v, nil, spec)
	for _, s := range shared {
		warnings = append(warnings, fmt.Sprintf("%s: two writers can corrupt the files", s))
	}
	return warnings, err
}

// newlyShared returns the data of other stacks to which specs would begin to write. A deployer cannot confirm that for
// a stack outside its scope, and gets an error that does not name it.
func (b *Backend) newlyShared(v state.View, links pathLinks, specs ...*swarm.ServiceSpec) ([]sharedData, error) {
	shared := findShared(v, links, specs)

	isOutside := func(s sharedData) bool { return b.scope != nil && !b.scope.HasStack(s.first.stack()) }
	if slices.ContainsFunc(shared, isOutside) {
		return nil, errOthers
	}
	return shared, nil
}

// dryRunWriters is checkWriters for one change in the dry run of a deploy. v is the whole swarm before any of the
// changes, which may move a mount from one service of the stack to another.
func (b *Backend) dryRunWriters(cluster Cluster, v state.View, req api.DryRunRequest, c api.Change) error {
	if req.Stack == "" || c.Kind != deploy.KindService || c.Do == deploy.Remove {
		return nil
	}

	var spec swarm.ServiceSpec
	if err := json.Unmarshal(c.Spec, &spec); err != nil {
		return apierr.Invalid("%s of a service: %w", c.Do, err)
	}
	return b.checkWriters(v, askForLinks(cluster, &spec), req.ShareData, &spec)
}

func specsOf(services []state.DeployedService) (specs []*swarm.ServiceSpec) {
	for i := range services {
		specs = append(specs, &services[i].Spec)
	}
	return specs
}

// serializeWriters adds an update of the swarm's object to ops that submit a deploy with new places to write to. The
// deploys of two stacks have no other object in common, so both would pass checkWriters on the same view.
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
