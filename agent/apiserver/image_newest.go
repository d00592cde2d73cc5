package apiserver

import (
	"context"
	"slices"
	"time"

	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/api/types/swarm"
	"github.com/opencontainers/go-digest"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/imagename"
)

// Stacks that build the same tag move it in turn. A deploy without a build must not get another stack's code that way.

// newestBuild returns the newest image of a tag, apart from those that only other stacks' deploys have built. tagged is
// the image that has the tag now, or nil.
func (s *Server) newestBuild(
	ctx context.Context, v state.View, stack, tag string, tagged *registry.DistributionInspect,
) api.KnownTag {
	holder := v.Image(tag)
	isRetaggedInEngine := tagged != nil && v.Image(tagged.Descriptor.Digest.String()) != holder
	if holder == nil || isRetaggedInEngine {
		return api.KnownTag{Image: tagged}
	}
	newest := newestImageOf(v.Images(), v.Deploys(stack), stack, tag)
	if newest == holder {
		return api.KnownTag{Image: tagged}
	}

	var known api.KnownTag
	if build, _ := deployBuildOf(holder, tag); build.Stack != stack {
		known.OtherStack = build.Stack
	}
	if newest != nil {
		known.Image = s.describeRecorded(ctx, v, tag, newest)
	}
	return known
}

// describeRecorded describes an image that once had a tag. It returns nil if the swarm no longer has it.
func (s *Server) describeRecorded(
	ctx context.Context, v state.View, tag string, i *state.Image,
) *registry.DistributionInspect {
	found, err := s.describeInSwarm(ctx, v, nil, tag+"@"+i.ID)
	if err == nil {
		return &found
	}

	builder := v.Node(i.NodeID)
	if builder == nil || builder.Status.State == swarm.NodeStateReady {
		return nil
	}
	var lost registry.DistributionInspect
	lost.Descriptor.MediaType = api.MediaTypeLocal
	lost.Descriptor.Digest = digest.Digest(i.ID)
	lost.Descriptor.Annotations = map[string]string{api.AnnotationLost: builder.Description.Hostname}
	return &lost
}

// newestImageOf returns the image that a user or a stack's deploy has last given a tag, or nil.
func newestImageOf(images []*state.Image, deploys []*state.Deploy, stack, tag string) (newest *state.Image) {
	var newestAt time.Time
	for _, i := range images {
		if !slices.Contains(i.Names, tag) {
			continue
		}

		// A record names one stack for a build, although several may have built the same image.
		at := lastDeployed(deploys, tag, i)
		if named := namedFor(stack, tag, i); named.After(at) {
			at = named
		}
		if at.After(newestAt) {
			newest, newestAt = i, at
		}
	}
	return newest
}

// namedFor returns when a user or a stack's deploy gave an image a tag, or the zero time.
func namedFor(stack, tag string, i *state.Image) time.Time {
	build, byDeployAt := deployBuildOf(i, tag)
	taggedAt, hasTag := i.Tags[tag]
	isUsers := i.Origin == state.ImageBuilt || i.Origin == state.ImageLoaded
	switch {
	case isUsers && hasTag && taggedAt.After(byDeployAt):
		return taggedAt
	case isUsers && build.Stack == "":
		return i.At
	case build.Stack == stack:
		return build.At
	}
	return time.Time{}
}

// deployBuildOf returns the last build of a deploy that gave an image a tag, and when it did. Both may be zero.
func deployBuildOf(i *state.Image, tag string) (last state.ImageBuild, at time.Time) {
	unique, _ := imagename.Unique(tag, i.ID) // no build has the empty result of an error
	taggedAt, hasTag := i.Tags[tag]
	for name, build := range i.Builds {
		// A build gives all of its tags at once.
		gaveTag := name == unique || (hasTag && i.Tags[name].Equal(taggedAt))
		if gaveTag && !i.Tags[name].Before(at) {
			last, at = build, i.Tags[name]
		}
	}
	return last, at
}

// lastDeployed returns when a deploy, other than a rollback, last gave a service or a hook an image for a tag.
func lastDeployed(deploys []*state.Deploy, tag string, i *state.Image) time.Time {
	unique, _ := imagename.Unique(tag, i.ID) // no service has the empty result of an error
	isImage := func(name string) bool { return name == unique || name == tag+"@"+i.ID }
	usesImage := func(s state.DeployedService) bool {
		c := s.Spec.TaskTemplate.ContainerSpec
		inHook := slices.ContainsFunc(state.PreStartHooks(&s.Spec), func(h state.Hook) bool { return isImage(h.Image) })
		return inHook || (c != nil && isImage(c.Image))
	}

	for _, d := range slices.Backward(deploys) {
		if d.Restores == 0 && slices.ContainsFunc(d.Services, usesImage) {
			return d.CreatedAt
		}
	}
	return time.Time{}
}
