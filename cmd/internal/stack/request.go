package stack

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/image"
	"github.com/meshswarm/meshswarm/state"
)

// request returns the deploy of the plan's stack as the leader gets it, without logins. Its specs are copies.
func (plan *stackPlan) request() api.DeployRequest {
	r := api.DeployRequest{Origin: plan.o.origin, Safe: plan.safe, Prune: plan.o.Prune, Record: plan.record()}
	r.Commit = plan.commit()
	r.ShareData, r.Seen = plan.o.shareData, plan.p.Seen
	r.Inactive, r.Stayed = plan.stack.Inactive, plan.stayed
	r.Partial = plan.o.chosen != nil
	r.ClosesPorts = plan.o.adopt && plan.o.hasOpenMachines
	for _, s := range plan.stack.Services {
		listed := state.ListedService{Name: s.Spec.Name, Built: s.Build != nil, Code: plan.codeTargets(&s)}
		if s.Build != nil {
			listed.OwnVolumes = image.OwnVolumes(s.Build)
		}
		for _, d := range s.After {
			listed.After = append(listed.After, state.Condition{
				Service: plan.stack.Service(d.Service).Spec.Name, Is: d.Condition, Optional: !d.Required,
			})
		}
		entry := deploy.Unlisted(plan.have.withNames(s.Spec))
		entry.Once = entry.Once || plan.runsOnce(&s)
		r.Listed = append(r.Listed, listed)
		r.Services = append(r.Services, entry)
	}
	if plan.restores != nil {
		r.Restores = plan.restores.Number
	}

	// The leader would prune every service that is not listed. With inactive profiles, or a plan that a person has
	// confirmed, it gets the names instead.
	r.Prune = r.Prune && len(r.Inactive) == 0 && r.Seen == ""
	if !r.Prune {
		for _, s := range plan.removed {
			r.Remove = append(r.Remove, s.Spec.Name)
		}
	}
	for _, step := range plan.steps {
		if step.unused != "" {
			r.Unused = append(r.Unused,
				state.DeployStep{Do: deploy.Remove, Kind: step.kind, Name: step.name, ID: step.unused})
		}
	}
	return r
}

// codeTargets returns where a service mounts the whole project, or the context of one of its builds.
func (plan *stackPlan) codeTargets(s *compose.Service) (targets []string) {
	if plan.o.files == nil {
		return nil
	}

	for _, b := range plan.o.files.Binds {
		isContext := func(o compose.Service) bool { return o.Build != nil && o.Build.Context == b.Source }
		isCode := b.Source == plan.o.files.Dir || slices.ContainsFunc(plan.stack.Services, isContext)
		if b.Service == s.Key && isCode {
			targets = append(targets, path.Clean(b.Target))
		}
	}
	return targets
}

// runsOnce reports whether other services wait for s to complete. In a rollback, it reports whether the newest deploy
// has recorded s as running once.
func (plan *stackPlan) runsOnce(s *compose.Service) bool {
	if plan.restores != nil {
		return slices.ContainsFunc(plan.history[len(plan.history)-1].Services, func(o state.DeployedService) bool {
			return o.Once && o.Spec.Name == s.Spec.Name
		})
	}
	return slices.ContainsFunc(plan.stack.Services, func(o compose.Service) bool {
		return slices.ContainsFunc(o.After, func(d compose.Dependency) bool {
			return d.Service == s.Key && d.Condition == compose.Completed
		})
	})
}

// view returns the services that the plan has read, without their tasks.
func (plan *stackPlan) view() *deploy.Swarm {
	sw := &deploy.Swarm{Now: plan.have.at, Services: map[string]*deploy.Service{}}
	for name, s := range plan.have.services {
		sw.Services[name] = plan.have.deployService(s)
	}
	return sw
}

// orderServices adds the steps that the leader would make for the services now.
func (plan *stackPlan) orderServices(ctx context.Context) error {
	d := plan.request().Deploy(plan.stack.Name)
	if err := deploy.Plan(d, plan.view()); err != nil {
		if mode, ok := errors.AsType[*deploy.ModeError](err); ok {
			return fmt.Errorf("%s%w", at(plan.service(mode.Service)), err)
		}
		return err
	}
	plan.wanted = d.Services
	if len(plan.have.stopped) > 0 && plan.o.chosen == nil {
		plan.dryRunNote("stack %s is stopped, and a deploy or rollback starts it", plan.stack.Name)
	}
	for _, step := range d.Run.Steps {
		have := plan.have.services[step.Name]
		switch {
		case step.Do == deploy.Gate && len(step.After) > 0 && step.After[0].Is == deploy.HooksPassed:
			plan.add(planStep{})
		case step.Do == deploy.Move:
			plan.add(planStep{do: doMove, kind: step.Kind, name: step.Name, why: step.Why})
		case step.Do == deploy.Remove:
			plan.add(planStep{do: doRemove, kind: step.Kind, name: step.Name, why: plan.whyRemoved,
				change: changeOf(have, nil)})
		case step.Kind == deploy.KindService && step.Do != deploy.SetSites:
			plan.warnOfRemovals(plan.service(step.Name), step)
			plan.add(plan.serviceStep(ctx, plan.service(step.Name), step))
		}
	}
	return nil
}

// warnOfRemovals warns if a service's hooks run only after another service has been removed for good.
func (plan *stackPlan) warnOfRemovals(s *compose.Service, step state.DeployStep) {
	if plan.safe || plan.restores != nil || len(state.PreStartHooks(&s.Spec)) == 0 {
		return
	}
	for _, old := range plan.removed {
		if deploy.InTheWay(&old.Spec, new(deploy.NextSpec(s.Spec, nil, step.Sites))) {
			fmt.Fprintf(plan.p.Err, "warning: service %s is removed before the hooks of %s run, which needs its port, "+
				"volume or site; if they fail, `meshswarm stack rollback %s` brings it back\n", old.Spec.Name,
				s.Spec.Name, plan.stack.Name)
		}
	}
}

// withNames returns a spec that refers to its networks by name.
func (s *stackState) withNames(spec swarm.ServiceSpec) swarm.ServiceSpec {
	return deploy.NameNetworks(spec, func(id string) string { return s.names[id] })
}

// deployService converts a service of the API, without its tasks.
func (s *stackState) deployService(service swarm.Service) *deploy.Service {
	service.Spec = s.withNames(service.Spec)
	if service.PreviousSpec != nil {
		service.PreviousSpec = new(s.withNames(*service.PreviousSpec))
	}
	return &deploy.Service{Service: service, Stopped: s.stopped[service.Spec.Name],
		Reasons: s.reasons[service.Spec.Name]}
}
