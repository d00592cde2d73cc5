package control

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"sync"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/state"
)

// This file takes every change of a stack's services through deploy.Admit, and through the check for second writers in
// other stacks.

// refusal is why a service cannot be as a change leaves it.
type refusal struct {
	service string
	err     error
}

func (r refusal) forAPI() api.Refusal {
	out := api.NewRefusal(0, r.err)
	out.Service = r.service
	return out
}

// joinRefusals returns an error with a line for each refusal, and the class of the first. It is nil without any.
func joinRefusals(all []refusal) error {
	if len(all) == 0 {
		return nil
	}

	err := all[0].err
	for _, r := range all[1:] {
		err = fmt.Errorf("%w\n%s", err, r.err.Error())
	}
	return err
}

// dataRefusals returns all reasons why a proposal would harm data. v is the whole swarm, or what the caller sees of it.
func (b *Backend) dataRefusals(c Cluster, v state.View, p deploy.Proposal) []refusal {
	all := b.writerRefusals(v, askForLinks(c, p.Specs...), p.ShareData, p.Specs...)

	p.ForDeployer = b.scope != nil
	p.Volumes = sync.OnceValue(func() []string { return b.volumeNames(c) })
	for _, r := range deploy.Admit(b.visible(v), p) {
		all = append(all, refusal{r.Service, apierr.Conflict("%w", r.Err)})
	}
	return all
}

// volumeNames returns the volumes of all nodes that the caller sees.
func (b *Backend) volumeNames(c Cluster) (names []string) {
	v := c.Store().View()
	for _, x := range b.visibleVolumes(v, swarmVolumes(context.Background(), c, v.Nodes(), listVolumes).Volumes) {
		if !x.Discarded {
			names = append(names, x.Name)
		}
	}
	return names
}

// missingServices returns the services of a stack that are neither listed nor inactive.
func missingServices(v state.View, stack string, listed, inactive []string) (missing []string) {
	for _, s := range servicesOf(v, stack) {
		name := s.Spec.Name
		isInFiles := slices.Contains(listed, name) || slices.Contains(inactive, name)
		if !isInFiles && s.Spec.Labels[state.LabelTemporary] == "" {
			missing = append(missing, name)
		}
	}
	return missing
}

// nextSpecs returns the specs that the listed services of a deploy get, and their names.
func nextSpecs(v state.View, d *state.Deploy) (specs []*swarm.ServiceSpec, names []string) {
	for _, listed := range d.Services[:len(d.Run.Listed)] {
		var present *swarm.ServiceSpec
		if s := v.ServiceByName(listed.Spec.Name); s != nil && !s.PendingDelete {
			present = &s.Spec
		}

		specs = append(specs, new(deploy.NextSpec(listed.Spec, present, nil)))
		names = append(names, listed.Spec.Name)
	}
	return specs, names
}

// admitDeploy refuses a planned deploy, with all its faults. found are those that the caller knows.
func (b *Backend) admitDeploy(
	c Cluster, v state.View, planned *state.Deploy, req api.DeployRequest, found []refusal,
) error {
	listed, removed := deploy.Target(planned)
	guards := b.deployRefusals(c.Store().View(), planned.Stack, listed, removed, planned.Restores != 0)

	specs, names := nextSpecs(v, planned)
	p := deploy.Proposal{Stack: planned.Stack, Specs: specs, Removed: removed, ShareData: req.ShareData}
	if !req.Partial {
		p.Missing, p.Inactive = missingServices(v, p.Stack, names, req.Inactive), req.Inactive
	}

	return joinRefusals(slices.Concat(found, guards, b.dataRefusals(c, v, p)))
}

// admitQueued refuses a deploy that leaves its queue, if the swarm has changed for the worse since its submission. Its
// writers were settled then, and its specs have counted against other stacks since.
func (b *Backend) admitQueued(c Cluster, v state.View, d *state.Deploy) error {
	specs, _ := nextSpecs(v, d)
	p := deploy.Proposal{Stack: d.Stack, Specs: specs, ShareData: true}
	return joinRefusals(b.For(d.Run.Scope).dataRefusals(c, v, p))
}

// admitService takes the change of one service of a stack through the gate. Docker's clients cannot confirm anything,
// and rely on Swarm's behaviour, so they get its refusals as warnings. So does a temporary service, as of `run`.
func (b *Backend) admitService(v state.View, spec *swarm.ServiceSpec, isRollback bool) (warnings []string, _ error) {
	stack := spec.Labels[state.LabelStack]
	if b.isPartOfDeploy || stack == "" {
		return nil, nil
	}
	c, err := b.Manager()
	if err != nil {
		return nil, err
	}

	p := deploy.Proposal{Stack: stack, Specs: []*swarm.ServiceSpec{spec}, TakesBackUpdate: isRollback}
	refused := b.dataRefusals(c, v, p)

	isWarned := b.isOtherClient || spec.Labels[state.LabelTemporary] != ""
	isHidden := func(r refusal) bool { return r.err == errOthers }
	if !isWarned || slices.ContainsFunc(refused, isHidden) {
		return nil, joinRefusals(refused)
	}

	for _, r := range refused {
		warnings = append(warnings, r.err.Error())
	}
	return warnings, nil
}

// dryRunData is admitDeploy's part on data, for the changes of a dry run that are valid by themselves. v is the whole
// swarm before them. A deployer must not find out who uses a path that it may not mount.
func (b *Backend) dryRunData(c Cluster, v state.View, req api.DryRunRequest, valid []api.Change) []refusal {
	p := deploy.Proposal{Stack: req.Stack, ShareData: req.ShareData}
	for _, change := range valid {
		var spec swarm.ServiceSpec
		switch {
		case change.Kind != deploy.KindService:
		case change.Do == deploy.Remove:
			p.Removed = append(p.Removed, v.Service(change.ID).Spec.Name)
		case json.Unmarshal(change.Spec, &spec) == nil:
			p.Specs = append(p.Specs, &spec)
		}
	}

	if len(req.Listed) > 0 && !req.Partial {
		p.Missing, p.Inactive = missingServices(v, req.Stack, req.Listed, req.Inactive), req.Inactive
	}
	return b.dataRefusals(c, v, p)
}

// stackDigest identifies the specs that a stack's services have. It is the same for everybody who sees the stack.
func stackDigest(v state.View, stack string) string {
	sum := sha256.New()
	for _, s := range servicesOf(v, stack) {
		if s.Spec.Labels[state.LabelTemporary] == "" {
			_ = json.NewEncoder(sum).Encode([]any{s.ID, s.Spec}) // plain data
		}
	}
	return fmt.Sprintf("%.12x", sum.Sum(nil))
}

// checkConfirmed refuses a plan that a person has confirmed for another state of the stack. seen may be empty.
func checkConfirmed(v state.View, stack, seen string) error {
	if seen == "" || seen == stackDigest(v, stack) {
		return nil
	}
	return apierr.Conflict("stack %s has changed since this plan was shown: look at the plan again", stack)
}
