package stack

import (
	"context"
	"slices"

	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/internal/pointer"
)

// This file lists the requests that commands send ahead (api.ReadAhead). A request that is missing here only costs a
// round trip, which TestRoundTrips in cmd/meshswarm counts.

// stateReads returns the requests of readStack, and that for the history of a stack whose name is known.
func stateReads(node *client.Client, stack string) []api.Read {
	reads := []api.Read{
		api.ReadingWith(node.ServiceList, swarm.ServiceListOptions{}),
		api.ReadingWith(node.NetworkList, swarmNetworks()),
	}
	for _, k := range stackContents {
		reads = append(reads, func(ctx context.Context) { _, _ = k.List(ctx, node, filters.NewArgs()) })
	}
	if stack == "" {
		return reads
	}
	return append(reads, api.ReadingWith(api.New(node).Deploys, stack))
}

// planReads returns the requests that every plan makes.
func planReads(node *client.Client, stack string) []api.Read {
	own := api.New(node)
	return append(stateReads(node, stack), api.Reading(own.Level), api.Reading(own.Stats))
}

// deployReads returns the requests that every deploy makes. stack is empty until the files have named it.
func deployReads(node *client.Client, stack string) []api.Read {
	reads := append(planReads(node, stack), api.Reading(node.Info))
	if stack == "" {
		return reads
	}
	return append(reads, servicesRead(node, stack))
}

func servicesRead(node *client.Client, stack string) api.Read {
	return api.ReadingWith(node.ServiceList, swarm.ServiceListOptions{Filters: ofStack(stack)})
}

// secretReads returns the comparison of each secret in the files with its present version.
func (plan *stackPlan) secretReads() (reads []api.Read) {
	for _, s := range plan.stack.Secrets {
		present, exists := plan.presentVersion(versions(plan.have.secrets, s.Spec.Name))
		if s.External || !exists {
			continue
		}
		reads = append(reads, func(ctx context.Context) {
			_, _ = stackSecrets.same(ctx, plan.node, present, s.Spec.Data)
		})
	}
	return reads
}

// inspectionReads returns the requests of declaredVolumes for the images that run.
func (plan *stackPlan) inspectionReads() (reads []api.Read) {
	inspected := map[string]bool{}
	for _, s := range plan.stack.Services {
		have := plan.have.services[s.Spec.Name].Spec
		tag := tagOf(pointer.Value(have.TaskTemplate.ContainerSpec).Image)
		if tag != "" && !inspected[tag] {
			inspected[tag] = true
			reads = append(reads, func(ctx context.Context) { _, _ = plan.node.ImageInspect(ctx, tag) })
		}
	}
	return reads
}

// readTagsAhead sends the requests of askRegistry for all services.
func (plan *stackPlan) readTagsAhead(ctx context.Context) {
	var names []string
	for i := range plan.stack.Services {
		s := &plan.stack.Services[i]
		if name := s.Spec.Labels[compose.LabelImage]; !slices.Contains(names, name) && plan.asksRegistry(s) {
			names = append(names, name)
		}
	}

	isOwnBuild := func(ctx context.Context, name string) bool {
		return plan.o.deployer && isStacksBuild(ctx, plan.node, plan.stack.Name, name)
	}
	for _, name := range names {
		api.ReadAhead(ctx, plan.node, func(ctx context.Context) { isOwnBuild(ctx, name) })
	}

	for _, name := range names {
		auth, err := plan.o.loginFor(name)
		if err != nil || isOwnBuild(ctx, name) {
			continue
		}
		api.ReadAhead(ctx, plan.node, func(ctx context.Context) {
			_, _ = plan.node.DistributionInspect(ctx, name, auth)
		})
	}
}

// asksRegistry reports whether a service has a tag that only a registry can resolve, and that is not resolved yet.
func (plan *stackPlan) asksRegistry(s *compose.Service) bool {
	name := s.Spec.Labels[compose.LabelImage]
	named, err := reference.ParseNormalizedNamed(name)
	_, isPinned := named.(reference.Digested)
	if err != nil || isPinned || plan.o.tags[name] != nil {
		return false
	}

	isUnchanged := plan.have.services[s.Spec.Name].Spec.Labels[compose.LabelImage] == name
	isBuilt := s.Spec.TaskTemplate.ContainerSpec.Image != name
	return !isBuilt && plan.o.resolves(isUnchanged) && plan.o.sourceOf(s) == fromRegistry
}
