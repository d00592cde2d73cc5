package stack

import (
	"context"
	"fmt"
	"net/http"
	"sort"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/converge"
	"github.com/meshswarm/meshswarm/cmd/internal/image"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/raft/state"
)

// Values of --resolve-image.
const (
	ResolveAlways  = "always"
	resolveChanged = "changed"
	resolveNever   = "never"
)

// planServices completes the specs of the files by what the swarm has, and adds the steps for them.
func (plan *stackPlan) planServices(ctx context.Context) error {
	plan.linkVolumes()
	for i := range plan.stack.Services {
		s := &plan.stack.Services[i]
		plan.useVersions(s.Spec.TaskTemplate.ContainerSpec)
		plan.useSiteVersions(&s.Spec)
		if version := plan.current[stackSecrets.Name+" "+s.Spec.Labels[state.LabelVolumeOutside]]; version != "" {
			s.Spec.Labels[state.LabelVolumeOutside] = version
		}
		have, there := plan.have.services[s.Spec.Name]
		old := &have.Spec
		if !there {
			old = nil
		}
		if err := plan.chooseImage(ctx, s, old); err != nil {
			return err
		}
		keepUnnamed(&s.Spec, old)
		if order := have.Spec.Labels[state.LabelUpdateOrder]; order != "" {
			s.Spec.Labels[state.LabelUpdateOrder] = order
		} else if !there && plan.recorded {
			service.DefaultOrder(&s.Spec)
		}
		plan.addHabits(s, old)
	}
	return plan.orderServices(ctx)
}

// planService compares a service with the existing one.
func (plan *stackPlan) planService(ctx context.Context, s *compose.Service) error {
	have, there := plan.have.services[s.Spec.Name]
	step := planStep{
		do: doCreate, kind: "service", name: s.Spec.Name, why: imageNote(s), change: changeTo(&s.Spec),
		await: func(ctx context.Context) error { return plan.awaitDependencies(ctx, s) },
		run:   func(ctx context.Context) error { return plan.sendService(ctx, s, have.ID) },
	}
	if !there {
		if order, _ := plan.describeOrder(ctx, &s.Spec, nil); order != "" {
			step.why += " (its updates are " + order + ")"
		}
		plan.add(step)
		return nil
	}
	if a, b := modeName(have.Spec.Mode), modeName(s.Spec.Mode); a != b {
		return fmt.Errorf("%sservice %s is %s, and the file says %s: %w; remove it first with `meshswarm "+
			"service rm %s`", at(s), s.Spec.Name, a, b, errModeChange, s.Spec.Name)
	}
	s.Spec.TaskTemplate.ForceUpdate = have.Spec.TaskTemplate.ForceUpdate
	keepScale(&s.Spec.Mode, have.Spec.Mode)
	compare := diffSpecs
	if plan.p != nil && plan.p.Manager != nil { // the plan goes to the dashboard
		compare = listedDiff
	}
	diff := compare(have.Spec, s.Spec, plan.have.names)
	if u := have.UpdateStatus; len(diff.fields) == 0 && u != nil && plan.restores == nil {
		switch {
		case u.State == swarm.UpdateStatePaused && converge.HookFailed(u.Message):
			diff.fields = []string{"its pre_start is tried again"}
		case u.State == swarm.UpdateStatePaused:
			diff.fields = []string{"its paused update is resumed"}
		case u.State == swarm.UpdateStateRollbackPaused:
			diff.fields = []string{"its paused rollback is resumed"}
		}
	}
	if len(diff.fields) == 0 {
		step = planStep{do: doKeep, kind: "service", name: s.Spec.Name}
		if plan.o.DryRun && plan.o.builds(builderOf(plan.stack, s)) {
			step.why = "updated if the build gives another image"
		}
		plan.add(step)
		return nil
	}
	step.do, step.why, step.change = doUpdate, strings.Join(diff.fields, "; "), changeOf(have, &s.Spec)
	if diff.tasks && !state.Scheduled(&s.Spec) {
		order, stopsFirst := plan.describeOrder(ctx, &s.Spec, &have.Spec)
		step.why += " (" + strings.TrimSuffix("its tasks are replaced "+order, " ") + ")"
		if stopsFirst && !plan.o.DryRun && plan.restores == nil {
			fmt.Fprintf(plan.p.Err, "note: the update of service %s is %s; while no task serves, requests to its "+
				"sites wait for up to a minute\n", s.Spec.Name, order)
		}
	}
	plan.add(step)
	return nil
}

// keepScale keeps a service's number of replicas if the files set none.
func keepScale(want *swarm.ServiceMode, have swarm.ServiceMode) {
	if want.Replicated != nil && want.Replicated.Replicas == nil && have.Replicated != nil {
		want.Replicated = have.Replicated
	}
}

func at(s *compose.Service) string {
	if s.At == "" {
		return ""
	}
	return s.At + ": "
}

func modeName(m swarm.ServiceMode) string {
	return service.NewRow(swarm.Service{Spec: swarm.ServiceSpec{Mode: m}}).Mode()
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

// auth has the credentials for an image's registry, if the user wants to send them.
func (plan *stackPlan) auth(ref string) (string, error) {
	if !plan.o.auth {
		return "", nil
	}
	return image.RegistryAuth(ref)
}

// renewLogins sends the user's logins for the services that stay as they are, as Docker does: theirs may have expired.
func (plan *stackPlan) renewLogins(ctx context.Context) error {
	for _, step := range plan.steps {
		have, there := plan.have.services[step.name]
		if !plan.o.auth || step.kind != "service" || step.do != doKeep || !there {
			continue
		}
		name := have.Spec.TaskTemplate.ContainerSpec.Image
		auth, err := plan.auth(name)
		if err == nil {
			err = ownapi.New(plan.node).RenewLogin(ctx, have.ID, name, auth)
		}
		if ownapi.StatusOf(err) == http.StatusNotFound {
			fmt.Fprintf(plan.p.Err, "note: service %s keeps its login, as a manager is older than 0.4: renew it with "+
				"`meshswarm service update --with-registry-auth %[1]s`\n", step.name)
		} else if err != nil {
			return fmt.Errorf("renew the login of service %s: %w", step.name, err)
		}
	}
	return nil
}

// sendService creates a service, or updates the one with an ID.
func (plan *stackPlan) sendService(ctx context.Context, s *compose.Service, id string) error {
	plan.fillIDs(s.Spec.TaskTemplate.ContainerSpec)
	auth, err := plan.auth(s.Spec.TaskTemplate.ContainerSpec.Image)
	var have swarm.Service
	if err == nil && id != "" { // the dependencies may have taken minutes, so read the version again
		have, _, err = plan.node.ServiceInspectWithRaw(ctx, id, swarm.ServiceInspectOptions{})
	}
	var warnings []string
	switch {
	case err != nil:
	case plan.restores != nil:
		var change ownapi.Change
		if change, err = changeOf(have, &s.Spec)(); err == nil {
			warnings, err = ownapi.New(plan.node).RestoreService(ctx, s.Spec.Name, change, auth)
		}
	case id == "":
		var made swarm.ServiceCreateResponse
		made, err = plan.node.ServiceCreate(ctx, s.Spec, swarm.ServiceCreateOptions{EncodedRegistryAuth: auth})
		warnings = made.Warnings
	default:
		var done swarm.ServiceUpdateResponse
		done, err = plan.node.ServiceUpdate(ctx, id, have.Version, s.Spec,
			swarm.ServiceUpdateOptions{EncodedRegistryAuth: auth})
		warnings = done.Warnings
	}
	plan.p.Warn(warnings)
	return err
}
