package stack

import (
	"cmp"
	"context"
	"sort"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/state"
)

// Values of --resolve-image.
const (
	ResolveAlways  = "always"
	resolveChanged = "changed"
	resolveNever   = "never"
)

// planServices completes the specs from the files with images, versions of secrets and labels that depend on the
// swarm's state, and adds the steps for them.
func (plan *stackPlan) planServices(ctx context.Context) error {
	if err := plan.checkGaps(); err != nil {
		return err
	}

	plan.applyDefaults()
	plan.linkVolumes()
	if err := plan.chooseImages(ctx); err != nil {
		return err
	}
	for i := range plan.stack.Services {
		s := &plan.stack.Services[i]
		plan.useVersions(s.Spec.TaskTemplate.ContainerSpec)
		plan.useSiteVersions(&s.Spec)
		if version := plan.current[stackSecrets.Name+" "+s.Spec.Labels[state.LabelVolumeOffSite]]; version != "" {
			s.Spec.Labels[state.LabelVolumeOffSite] = version
		}
		have, there := plan.have.services[s.Spec.Name]
		old := &have.Spec
		if !there {
			old = nil
		}
		if err := plan.renewUnnamed(ctx, &s.Spec, old); err != nil {
			return err
		}
		labelMountBackups(s)
		labelMayFinish(s)
		plan.addComposeKeys(s, old)
		plan.labelBesidePaths(&s.Spec, old)
	}
	for i := range plan.stack.Services {
		if err := plan.pinHooks(ctx, &plan.stack.Services[i]); err != nil {
			return err
		}
		if err := plan.holdDefaults(ctx, &plan.stack.Services[i]); err != nil {
			return err
		}
		plan.enlargeShm(&plan.stack.Services[i])
	}
	return plan.orderServices(ctx)
}

// serviceStep describes a step for a service of the files.
func (plan *stackPlan) serviceStep(ctx context.Context, s *compose.Service, step state.DeployStep) planStep {
	out := planStep{do: step.Do, kind: step.Kind, name: step.Name}
	have := plan.have.services[step.Name]
	switch step.Do {
	case doKeep:
		if plan.o.DryRun && plan.o.sourceOf(s) == fromBuild {
			out.why = "updated if the build gives another image"
		}
		return out
	case doCreate:
		spec := deploy.NextSpec(s.Spec, nil, step.Sites)
		out.why = imageNote(s)
		out.change = changeTo(&spec)
		if order, _ := plan.describeOrder(ctx, &spec, nil); order != "" {
			out.why += " (its updates are " + order + ")"
		}
		return out
	}
	old := plan.have.withNames(have.Spec)
	spec := deploy.NextSpec(plan.have.withNames(s.Spec), &old, step.Sites)
	compare := deploy.Diff
	if plan.p.Manager != nil { // the plan goes to the dashboard
		compare = listedDiff
	}
	out.why = cmp.Or(step.Why, strings.Join(compare(old, spec), "; "))
	out.change = changeOf(have, &spec)
	if deploy.ReplacesTasks(old, spec) && !state.Scheduled(&spec) {
		order, why := plan.describeOrder(ctx, &spec, &old)
		out.why += " (" + strings.TrimSuffix("its tasks are replaced "+order, " ") + ")"
		plan.addInterruption(ctx, &spec, &old, why)
	}
	return out
}

// at returns a service's file and line as the prefix of a message, or "".
func at(s *compose.Service) string {
	if s.At == "" {
		return ""
	}
	return s.At + ": "
}

func imageNote(s *compose.Service) string { return "from " + s.Spec.TaskTemplate.ContainerSpec.Image }

// useVersions replaces the names of secrets and configs by those of the versions with the files' content.
func (plan *stackPlan) useVersions(c *swarm.ContainerSpec) {
	for _, r := range c.Secrets {
		r.SecretName = plan.current[stackSecrets.Name+" "+r.SecretName]
	}
	for _, r := range c.Configs {
		r.ConfigName = plan.current[stackConfigs.Name+" "+r.ConfigName]
	}
	// Docker's order. Another one would replace tasks for nothing.
	sort.SliceStable(c.Secrets, func(i, j int) bool { return c.Secrets[i].SecretName < c.Secrets[j].SecretName })
	sort.SliceStable(c.Configs, func(i, j int) bool { return c.Configs[i].ConfigName < c.Configs[j].ConfigName })
}

// fillIDs sets the IDs of secrets and configs, which all exist now.
func (plan *stackPlan) fillIDs(c *swarm.ContainerSpec) {
	for _, r := range c.Secrets {
		r.SecretID = plan.ids[stackSecrets.Name+" "+r.SecretName]
	}
	for _, r := range c.Configs {
		r.ConfigID = plan.ids[stackConfigs.Name+" "+r.ConfigName]
	}
}
