package stack

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/converge"
	"github.com/meshswarm/meshswarm/raft/state"
)

// orderServices adds the steps for all services. Those with hooks come first, after what they need; the others wait
// until the hooks have succeeded. Routes change their services last.
func (plan *stackPlan) orderServices(ctx context.Context) error {
	plan.noteServices()
	first, gates := plan.beforeHooks()
	moves := plan.planHandover(first)
	for i, s := range first {
		if err := plan.addService(ctx, s); err != nil {
			return err
		}
		// The leader lets updates wait for each other's hooks, but not for those of a new service.
		if later := first[i+1:]; hooked(s) && plan.neverRan(s) &&
			slices.ContainsFunc(later, func(o *compose.Service) bool { return hooked(o) && !plan.neverRan(o) }) {
			plan.addGate(s.Spec.Name)
		}
	}
	unneeded := plan.removals(func(s swarm.Service) bool { return !moves.gives(s.Spec.Name) })
	if len(gates) == 0 {
		plan.steps = append(unneeded, plan.steps...) // as Docker does
	} else {
		plan.awaitTogether(first)
		plan.addGate(gates...)
		plan.steps = append(plan.steps, unneeded...)
	}
	for _, late := range []bool{false, true} {
		for i := range plan.stack.Services {
			if s := &plan.stack.Services[i]; !slices.Contains(first, s) && moves.late[s.Spec.Name] == late {
				if err := plan.addService(ctx, s); err != nil {
					return err
				}
			}
		}
		if !late {
			moves.addStep()
		}
	}
	plan.steps = append(plan.steps, plan.removals(func(swarm.Service) bool { return true })...)
	return nil
}

func hooked(s *compose.Service) bool { return len(state.PreStartHooks(&s.Spec)) > 0 }

// addGate adds a step that waits for the hooks of services.
func (plan *stackPlan) addGate(services ...string) {
	plan.add(planStep{await: func(ctx context.Context) error { return plan.awaitHooks(ctx, services) }})
}

// awaitTogether makes the first service with hooks wait for the dependencies of the others, too, as far as those come
// before it. Otherwise its hooks could be over before the leader knows of the others.
func (plan *stackPlan) awaitTogether(first []*compose.Service) {
	i := slices.IndexFunc(first, func(s *compose.Service) bool {
		return hooked(s) && plan.stepOf(s.Spec.Name).do == doUpdate
	})
	if i < 0 {
		return
	}
	all := *first[i]
	for _, s := range first[i+1:] {
		for _, d := range s.After {
			if hooked(s) && slices.Contains(first[:i], plan.stack.Service(d.Service)) {
				all.After = append(slices.Clip(all.After), d)
			}
		}
	}
	plan.stepOf(all.Spec.Name).await = func(ctx context.Context) error { return plan.awaitDependencies(ctx, &all) }
}

// removals returns the steps that remove those of the plan's removed services which are due, and have none yet.
func (plan *stackPlan) removals(due func(swarm.Service) bool) (steps []planStep) {
	for _, s := range plan.removed {
		if plan.stepOf(s.Spec.Name) != nil || !due(s) {
			continue
		}
		steps = append(steps, planStep{
			do: doRemove, kind: "service", name: s.Spec.Name, why: plan.whyRemoved, change: changeOf(s, nil),
			run: func(ctx context.Context) error {
				err := plan.node.ServiceRemove(ctx, s.ID)
				if err == nil && slices.ContainsFunc(plan.stack.Services, func(o compose.Service) bool {
					return plan.neverRan(&o) && sharesData(&s.Spec, &o.Spec)
				}) {
					err = plan.awaitTasksOf(ctx, s) // it has been renamed, and its files must not have two writers
				}
				return err
			},
		})
	}
	return steps
}

// addService adds the step for a service, after the removals of those that are in its way.
func (plan *stackPlan) addService(ctx context.Context, s *compose.Service) error {
	blocking := plan.removals(func(old swarm.Service) bool {
		return sharesPort(&old.Spec, &s.Spec) || sharesData(&old.Spec, &s.Spec) ||
			slices.ContainsFunc(state.SitesOf(s.Spec.Labels), func(site state.Site) bool {
				return !site.Standby && serves(state.SitesOf(old.Spec.Labels), site) // beside nodes of 0.3
			})
	})
	for _, step := range blocking {
		if plan.add(step); hooked(s) && plan.restores == nil {
			fmt.Fprintf(plan.p.Err, "warning: service %s is removed before the hooks of %s run, which needs its port, "+
				"volume or site; if they fail, `meshswarm stack rollback %s` brings it back\n", step.name, s.Spec.Name,
				plan.stack.Name)
		}
	}
	return plan.planService(ctx, s)
}

// stepOf returns the step for a service, or nil.
func (plan *stackPlan) stepOf(service string) *planStep {
	for i, s := range plan.steps {
		if s.kind == "service" && s.name == service {
			return &plan.steps[i]
		}
	}
	return nil
}

// beforeHooks returns the services that are deployed before the hooks have succeeded, in order, and the names of those
// among them that have hooks. A rollback runs none.
func (plan *stackPlan) beforeHooks() (first []*compose.Service, gates []string) {
	var migrating []*compose.Service
	for i := range plan.stack.Services {
		if s := &plan.stack.Services[i]; plan.restores == nil && hooked(s) {
			migrating, gates = append(migrating, s), append(gates, s.Spec.Name)
		}
	}
	seen := map[*compose.Service]bool{}
	var visit func(s *compose.Service)
	visit = func(s *compose.Service) {
		if seen[s] {
			return
		}
		seen[s] = true
		for i := range plan.stack.Services {
			if o := &plan.stack.Services[i]; plan.precedes(o, s) {
				visit(o)
			}
		}
		first = append(first, s)
	}
	// Compose starts all services at once, so files often lack the depends_on that a first migration needs.
	if slices.ContainsFunc(migrating, plan.neverRan) {
		for i := range plan.stack.Services {
			if s := &plan.stack.Services[i]; plan.neverRan(s) && plan.supports(s, migrating) {
				visit(s)
			}
		}
	}
	for _, s := range migrating {
		visit(s)
	}
	// What comes after no hook goes first, then the new services with hooks, unless they come after another one.
	rank := map[*compose.Service]int{}
	for i, s := range first {
		if hooked(s) {
			if rank[s] = 2; plan.neverRan(s) {
				rank[s] = 1
			}
		}
		for _, o := range first[:i] {
			if plan.precedes(o, s) {
				rank[s] = max(rank[s], rank[o])
			}
		}
	}
	slices.SortStableFunc(first, func(a, b *compose.Service) int { return rank[a] - rank[b] })
	return first, gates
}

// precedes reports whether s depends on o, or takes a published port from it.
func (plan *stackPlan) precedes(o, s *compose.Service) bool {
	old, there := plan.have.services[o.Spec.Name]
	return dependsOn(s, o) || there && sharesPort(&old.Spec, &s.Spec)
}

func dependsOn(s, on *compose.Service) bool {
	return slices.ContainsFunc(s.After, func(d compose.Dependency) bool { return d.Service == on.Key })
}

// neverRan reports whether a service is new, or has been held back by its hooks ever since it was created.
func (plan *stackPlan) neverRan(s *compose.Service) bool {
	old, there := plan.have.services[s.Spec.Name]
	return !there || old.PreviousSpec == nil && converge.HookPending(old.UpdateStatus)
}

// supports reports whether a service could be one that hooks need, such as a database: neither it nor its dependencies
// run the application's code, which may expect what the hooks do, unless the hooks' settings name them.
func (plan *stackPlan) supports(s *compose.Service, migrating []*compose.Service) bool {
	code := s.Build != nil ||
		slices.ContainsFunc(migrating, func(h *compose.Service) bool { return repository(h) == repository(s) })
	if hooked(s) || state.ModeOf(s.Spec.Mode).Job() ||
		code && !slices.ContainsFunc(migrating, func(h *compose.Service) bool { return mentions(h, s) }) {
		return false
	}
	return !slices.ContainsFunc(s.After, func(d compose.Dependency) bool {
		return !plan.supports(plan.stack.Service(d.Service), migrating)
	})
}

// hostName matches what could be the name of a service.
var hostName = regexp.MustCompile(`[\w.-]+`)

// mentions reports whether the variables or hooks of a service have a name of another one, as in PGHOST=db.
func mentions(s, other *compose.Service) bool {
	names := append([]string{other.Key, other.Spec.Name}, other.Aliases...)
	texts := append([]string{s.Spec.Labels[state.LabelPreStart]}, s.Spec.TaskTemplate.ContainerSpec.Env...)
	return slices.ContainsFunc(hostName.FindAllString(strings.Join(texts, " "), -1),
		func(word string) bool { return slices.Contains(names, word) })
}

// repository returns the name of a service's image, without tag and digest.
func repository(s *compose.Service) string {
	image := s.Spec.TaskTemplate.ContainerSpec.Image
	if named, err := reference.ParseNormalizedNamed(image); err == nil {
		return named.Name()
	}
	return image
}

// sharesPort reports whether two services publish the same port.
func sharesPort(a, b *swarm.ServiceSpec) bool {
	return slices.ContainsFunc(command.ValueOf(a.EndpointSpec).Ports, func(p swarm.PortConfig) bool {
		_, both := state.SamePublished(b.EndpointSpec, p)
		return both && p.PublishedPort != 0
	})
}

// sharesData reports whether two services write to the same volume or directory.
func sharesData(a, b *swarm.ServiceSpec) bool {
	theirs := state.WritableMounts(&b.TaskTemplate)
	return slices.ContainsFunc(state.WritableMounts(&a.TaskTemplate), func(m mount.Mount) bool {
		return slices.ContainsFunc(theirs, func(o mount.Mount) bool { return o.Source == m.Source })
	})
}

// describeOrder says how the automatic order will replace the tasks of a service. old is its present spec, or nil.
func (plan *stackPlan) describeOrder(ctx context.Context, spec, old *swarm.ServiceSpec) (text string, stopsFirst bool) {
	if !state.AutoOrder(spec, false) {
		return "", false
	}
	unless := ""
	for _, s := range []*swarm.ServiceSpec{spec, old} {
		if s == nil {
			continue
		}
		why := state.WhyNotBeside(&s.TaskTemplate, s.EndpointSpec)
		paths, known := plan.unnamedPaths(ctx, s.TaskTemplate.ContainerSpec)
		if why == "" && len(paths) > 0 {
			why = "it has a volume at " + paths[0]
		}
		if why != "" {
			return "stop-first, because " + why, true
		} else if !known {
			unless = ", unless the image has a volume"
		}
	}
	return "start-first" + unless, false
}
