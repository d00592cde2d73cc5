package deploy

import (
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/dbimage"
)

// A rollback restores the earlier specs, but takes no written data away (rollback_data.go), and weakens no protection
// (protections.go). Its plan names whatever does not return.

// Rollback is what the plan of a rollback depends on.
type Rollback struct {
	// Target is the entry of History to return to.
	Target  *state.Deploy
	History []*state.Deploy
	Swarm   *Swarm
	// Written returns the targets at which the tasks of a service have written data.
	Written func(s *Service) []string
	// OpenRoutes is state.Cluster.OpenRoutes.
	OpenRoutes []string
}

// Plan returns the specs that the stack's services get, and the services to remove.
func (r Rollback) Plan() (plan api.RollbackPlan) {
	note := func(service string, reasons ...string) {
		if len(reasons) > 0 {
			why := "it " + strings.Join(reasons, "; it ")
			plan.Stayed = append(plan.Stayed, state.StayedService{Name: service, Why: why})
		}
	}

	for _, earlier := range r.Target.Services {
		if s := r.Swarm.Services[earlier.Spec.Name]; s != nil {
			spec, reasons := r.restore(earlier, s)
			plan.Specs = append(plan.Specs, spec)
			note(spec.Name, reasons...)
			continue
		}

		switch successor := r.successorOf(&earlier.Spec); {
		case earlier.Once:
			note(earlier.Spec.Name, "stays removed, because it would run again")
		case successor != "":
			plan.Specs = append(plan.Specs, withAliasesOf(&earlier.Spec, r.Swarm.Services[successor].Spec))
			note(earlier.Spec.Name, "stays removed, because service "+successor+" has its newer data")
			note(successor, "stays, and also answers to the names of "+earlier.Spec.Name)
		default:
			plan.Specs = append(plan.Specs, CloneSpec(earlier.Spec))
		}
	}

	for _, s := range r.Swarm.sorted() {
		name := s.Spec.Name
		isRestored := func(spec swarm.ServiceSpec) bool { return spec.Name == name }
		sharesData := func(spec swarm.ServiceSpec) bool { return SharesData(&spec, &s.Spec) }

		switch {
		case slices.ContainsFunc(plan.Specs, isRestored) || !r.isInLaterDeploy(name):
		case HasCopies(&s.Spec) && !slices.ContainsFunc(plan.Specs, sharesData):
			note(name, "stays, so that its volumes keep their copies; `meshswarm service rm "+name+"` removes it")
		default:
			plan.Remove = append(plan.Remove, name)
		}
	}
	return plan
}

// restore returns the spec that an existing service gets, and how that differs from the earlier one. Each reason is the
// predicate of a sentence about the service.
func (r Rollback) restore(earlier state.DeployedService, s *Service) (_ swarm.ServiceSpec, reasons []string) {
	spec, present := CloneSpec(earlier.Spec), CloneSpec(s.Spec)
	if earlier.Once || HasCompleted(&s.Spec, s.apiTasks()) {
		if len(Diff(present, NextSpec(spec, &present, nil))) > 0 {
			reasons = []string{"stays as it is, because it would run again"}
		}
		return present, reasons
	}

	listed := r.lastListed(s.Spec.Name)
	written := slices.DeleteFunc(r.Written(s), func(target string) bool {
		return isAddedCode(&spec, &present, target, listed.Code)
	})

	if hasOutgrown(&spec, &present, written, listed.Built) {
		return present, []string{"stays as it is, because " + spec.TaskTemplate.ContainerSpec.Image + " may be " +
			"unable to read its new volume; to return to the old image and volume, deploy a file that has both"}
	}

	reasons = slices.Concat(keepData(&spec, &present, written), r.Swarm.keepProtections(&spec, &present))
	reasons = slices.Concat(reasons, keepGuardValues(&spec, &present), keepPublic(&spec, &present, r.OpenRoutes))
	if r.Target.Level == 0 { // it may be from before the machines were closed
		reasons = append(reasons, keepMachineName(&spec, &present)...)
	}
	return spec, reasons
}

func (r Rollback) isInLaterDeploy(service string) bool {
	return slices.ContainsFunc(r.History, func(d *state.Deploy) bool {
		return d.Number > r.Target.Number && lists(d, service)
	})
}

func lists(d *state.Deploy, service string) bool {
	return slices.ContainsFunc(d.Services, func(s state.DeployedService) bool { return s.Spec.Name == service })
}

// lastListed returns what the files last said about a service. It is zero if the history does not know.
func (r Rollback) lastListed(service string) state.ListedService {
	for _, d := range slices.Backward(r.History) {
		if d.Run == nil || d.Restores != 0 || d.Run.Undone {
			continue
		}

		if i := slices.IndexFunc(d.Run.Listed, func(l state.ListedService) bool { return l.Name == service }); i >= 0 {
			return d.Run.Listed[i]
		}
	}
	return state.ListedService{}
}

// isAddedCode reports whether the present spec has the whole project or a build's context at a target where the earlier
// one had its image's files. code has the targets that the last deploy has named as such.
func isAddedCode(earlier, present *swarm.ServiceSpec, target string, code []string) bool {
	m, isMounted := mountAt(present, target)
	_, wasMounted := mountAt(earlier, target)

	isProject := isMounted && state.ProjectPath(m) != "" && path.Clean(state.ProjectPath(m)) == "."
	return !wasMounted && (isProject || slices.Contains(code, target))
}

// hasOutgrown reports whether both somebody else's image and its volume were replaced, as in the major upgrade of a
// database. The earlier image may be unable to read the new volume.
func hasOutgrown(earlier, present *swarm.ServiceSpec, written []string, isBuilt bool) bool {
	if earlier.TaskTemplate.ContainerSpec.Image == present.TaskTemplate.ContainerSpec.Image {
		return false
	}

	isLeft := func(m mount.Mount) bool { return !hasMount(present, m) }
	hasLeftOne := slices.ContainsFunc(state.WritableMounts(&earlier.TaskTemplate), isLeft)

	return slices.ContainsFunc(present.TaskTemplate.ContainerSpec.Mounts, func(m mount.Mount) bool {
		target := path.Clean(m.Target)
		isNew := slices.Contains(written, target) && !hasMount(earlier, m)
		return isNew && (dbimage.IsDataDir(target) || (hasLeftOne && !isBuilt))
	})
}

// successorOf returns the later service that has outgrown a removed one under another name, or "".
func (r Rollback) successorOf(earlier *swarm.ServiceSpec) string {
	for _, s := range r.Swarm.sorted() {
		name := s.Spec.Name
		isNew := r.isInLaterDeploy(name) && !lists(r.Target, name)

		if isNew && Repository(&s.Spec) == Repository(earlier) &&
			hasOutgrown(earlier, &s.Spec, r.Written(s), r.lastListed(name).Built) {
			return name
		}
	}
	return ""
}

// withAliasesOf returns a spec that the clients of an earlier service reach in their common networks.
func withAliasesOf(earlier *swarm.ServiceSpec, spec swarm.ServiceSpec) swarm.ServiceSpec {
	spec = CloneSpec(spec)
	for i := range spec.TaskTemplate.Networks {
		now := &spec.TaskTemplate.Networks[i]

		for _, was := range earlier.TaskTemplate.Networks {
			for _, alias := range was.Aliases {
				if was.Target == now.Target && !slices.Contains(now.Aliases, alias) {
					now.Aliases = append(now.Aliases, alias)
				}
			}
		}
	}
	return spec
}
