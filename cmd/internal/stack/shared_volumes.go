package stack

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/sched"
	"github.com/meshswarm/meshswarm/state"
)

func (plan *stackPlan) specs() []swarm.ServiceSpec {
	specs := make([]swarm.ServiceSpec, len(plan.stack.Services))
	for i, s := range plan.stack.Services {
		specs[i] = s.Spec
	}
	return specs
}

// linkVolumes labels the services that have to run on one node because they share volumes with a third service, which
// may be created after they have started. An existing service has its node, and is not updated to add or change the
// label: a job would run again.
func (plan *stackPlan) linkVolumes() {
	for i, linked := range sched.LinkedVolumes(plan.specs()) {
		spec := &plan.stack.Services[i].Spec
		if have, there := plan.have.services[spec.Name]; there && linked != "" {
			linked = have.Spec.Labels[state.LabelLinkedVolumes]
		}
		if linked != "" && spec.Labels[state.LabelLinkedVolumes] == "" {
			spec.Labels[state.LabelLinkedVolumes] = linked
		}
	}
}

// sharedVolumes prints notes on services that share a volume: which ones the swarm keeps on one node because of it, and
// which ones it does not. A volume is on the disk of one node, so a service on another node gets an empty one.
func (plan *stackPlan) sharedVolumes(ctx context.Context) error {
	for _, v := range sched.SharedVolumes(plan.specs()) {
		if len(v.Apart) > 0 {
			plan.note("services %s mount volume %s, which is local to each node: on different "+
				"nodes they do not see each other's files; give them a constraint that only one node meets",
				enumerate(append(v.Together, v.Apart...)), v.Name)
		}
		apart, err := plan.runApart(ctx, v.Name, v.Together)
		switch {
		case err != nil:
			return err
		case apart:
			plan.note("services %s run on different nodes, and each has a volume %s with its own "+
				"files: `meshswarm service explain` says where", enumerate(v.Together), v.Name)
		case len(v.Together) > 0:
			plan.dryRunNote("services %s run on one node, because they share volume %s",
				enumerate(v.Together), v.Name)
		}
	}
	return nil
}

// hasDataApart reports whether a service's volumes have data on more than one node, or may get it from running tasks.
func (plan *stackPlan) hasDataApart(ctx context.Context, spec *swarm.ServiceSpec) (bool, error) {
	volumes := slices.DeleteFunc(state.LocalVolumes(spec.TaskTemplate.ContainerSpec), func(name string) bool {
		return strings.Contains(name, "{{") // each replica has its own
	})
	if len(volumes) == 0 {
		return false, nil
	}
	stats, err := plan.stats(ctx)
	if err != nil {
		return false, err
	}
	nodes := map[string]bool{}
	for _, v := range stats.Volumes {
		if slices.Contains(volumes, v.Name) {
			for _, id := range v.Nodes {
				nodes[id] = true
			}
		}
	}
	var writers []string
	for name, s := range plan.have.services {
		if slices.ContainsFunc(state.WritableMounts(&s.Spec.TaskTemplate), func(m mount.Mount) bool {
			return slices.Contains(volumes, m.Source)
		}) {
			writers = append(writers, name)
		}
	}
	running, err := plan.nodesRunning(ctx, writers)
	maps.Copy(nodes, running)
	return len(nodes) > 1, err
}

// runApart reports whether tasks of the services have a volume on more than one node now. Each then keeps its data.
func (plan *stackPlan) runApart(ctx context.Context, volume string, services []string) (bool, error) {
	existing := slices.DeleteFunc(slices.Clone(services), func(name string) bool {
		c := plan.have.services[name].Spec.TaskTemplate.ContainerSpec
		return c == nil || !slices.Contains(state.LocalVolumes(c), volume)
	})
	if len(existing) < 2 {
		return false, nil
	}
	nodes, err := plan.nodesRunning(ctx, existing)
	return len(nodes) > 1, err
}

// nodesRunning returns the IDs of the nodes that run tasks of some existing services.
func (plan *stackPlan) nodesRunning(ctx context.Context, services []string) (map[string]bool, error) {
	tasks, err := plan.runningTasks(ctx, services)
	nodes := map[string]bool{}
	for _, t := range tasks {
		nodes[t.NodeID] = true
	}
	return nodes, err
}

// runningTasks returns the tasks of some existing services that run, and are meant to.
func (plan *stackPlan) runningTasks(ctx context.Context, services []string) ([]swarm.Task, error) {
	if len(services) == 0 {
		return nil, nil
	}
	running := filters.NewArgs(filters.Arg("desired-state", string(swarm.TaskStateRunning)))
	for _, name := range services {
		running.Add("service", plan.have.services[name].ID)
	}
	tasks, err := plan.node.TaskList(ctx, swarm.TaskListOptions{Filters: running})
	return slices.DeleteFunc(tasks, func(t swarm.Task) bool { return t.Status.State != swarm.TaskStateRunning }), err
}

// enumerate formats a list as "a, b and c".
func enumerate(names []string) string {
	last := len(names) - 1
	if last < 1 {
		return strings.Join(names, "")
	}
	return strings.Join(names[:last], ", ") + " and " + names[last]
}
