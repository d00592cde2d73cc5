package stack

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/image"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state/imagename"
)

// buildChooser decides where the images with a build section come from.
type buildChooser struct {
	p     *command.Program
	node  *client.Client
	stack *compose.Stack
	o     *Options
	// deployed has the stack's services by name.
	deployed map[string]swarm.Service
}

// chooseBuilds notes in o where each image comes from that has a build section, and that the deploy needs.
func chooseBuilds(
	ctx context.Context, p *command.Program, node *client.Client, stack *compose.Stack, o *Options,
) error {
	builders := neededBuilders(stack, o)
	if len(builders) == 0 {
		return nil
	}

	services, err := node.ServiceList(ctx, swarm.ServiceListOptions{Filters: ofStack(stack.Name), Status: true})
	if err != nil {
		return err
	}
	c := &buildChooser{p: p, node: node, stack: stack, o: o, deployed: map[string]swarm.Service{}}
	for _, s := range services {
		c.deployed[s.Spec.Name] = s
	}

	var problems []error
	for _, s := range builders {
		source, err := c.sourceOf(ctx, s)
		if err != nil {
			problems = append(problems, fmt.Errorf("%sservice %s: %w", s.BuildAt, s.Key, err))
			continue
		}
		o.addBuildable(s, source, imageOfSpec(c.deployed[s.Spec.Name].Spec))
		o.recordBuilder(s)
	}
	return errors.Join(append(problems, ctx.Err())...)
}

// sourceOf returns where the image of a service with a build section comes from.
func (c *buildChooser) sourceOf(ctx context.Context, s *compose.Service) (imageSource, error) {
	b := s.Build
	if c.o.build {
		return fromBuild, nil
	}
	if strings.Contains(b.Tag, "@") {
		return fromRegistry, nil
	}

	// Whatever a registry has under a generated name is somebody else's.
	asksForBuild := b.Alone || s.PullPolicy == compose.PullBuild
	switch {
	case asksForBuild:
	case s.PullPolicy == compose.PullNever:
		if known := c.lookUpInSwarm(ctx, b.Tag); known.Err == nil && !known.IsBuild() {
			return fromSwarm, nil
		}
	default:
		if needed, err := c.needsBuild(ctx, s); !needed {
			return fromRegistry, err
		}
	}

	isBuiltElsewhere := len(b.Missing) > 0 && !asksForBuild // only docker can build it
	switch {
	case !c.o.noBuild && !c.o.Sealed && !isBuiltElsewhere && image.HasContext(b):
		return fromBuild, nil
	case !c.o.noBuild && c.o.hasLostContext(s):
		return fromBuild, fmt.Errorf("%s is missing or has no Dockerfile, but this checkout has built the image "+
			"before: correct the build section, or add --no-build to deploy the newest build", b.Context)
	case c.hasBuild(ctx, s):
		return fromSwarm, nil
	case (c.o.noBuild || c.o.Sealed) && !asksForBuild:
		return fromRegistry, nil // the nodes may have it
	case c.o.noBuild:
		return fromSwarm, fmt.Errorf("the swarm has no build of %s: leave out --no-build", b.Tag)
	}
	return fromBuild, nil // checkBuilds says why that is impossible
}

// needsBuild reports whether only a build can provide the image that a service names. As with Compose, any failure to
// pull counts, because registries also deny access to names that they do not have. It refuses to replace a build with a
// registry's image.
func (c *buildChooser) needsBuild(ctx context.Context, s *compose.Service) (bool, error) {
	have := c.deployed[s.Spec.Name]
	keepsImage := hasImage(have, s.Build.Tag)

	var tag *service.Tag
	var err error
	if keepsImage && c.o.Resolve != ResolveAlways {
		tag = c.lookUpInSwarm(ctx, s.Build.Tag)
	} else if tag, err = c.o.askRegistry(ctx, c.p, c.node, c.stack.Name, s.Build.Tag); err != nil {
		return false, err
	}
	if tag.IsConfirmed() {
		return c.outranksRegistry(ctx, s, tag)
	}

	if c.o.deployer {
		if own := c.lookUpInSwarm(ctx, s.Build.Tag); own.Err == nil {
			tag = own
		}
	}
	switch {
	case tag.Err != nil && runsBuild(have.Spec):
		return true, nil
	case tag.Err != nil && keepsImage:
		return c.hasLostImage(ctx, have), nil
	case tag.Err != nil:
		return !errdefs.IsConflict(tag.Err), nil // a busy registry may well have it
	case tag.IsBuild():
		return true, nil
	}
	return tag.IsPulled() && runsBuild(have.Spec), nil
}

// outranksRegistry is needsBuild for a tag that a registry has. A service that runs a build goes on being built while
// the registry has that same image.
func (c *buildChooser) outranksRegistry(ctx context.Context, s *compose.Service, tag *service.Tag) (bool, error) {
	have := c.deployed[s.Spec.Name].Spec
	runs, theirs := imageOfSpec(have), tag.Found.Descriptor.Digest.String()
	if s.PullPolicy == compose.PullAlways || runs == "" || strings.HasSuffix(runs, "@"+theirs) {
		return false, nil
	}

	if runsBuild(have) && isImage(ctx, c.node, runs, theirs) {
		return true, nil
	}
	isPinnedBuild := strings.Contains(runs, "@") && service.LookUpInSwarm(ctx, c.node, runs).IsUnpushed()
	if !runsBuild(have) && !isPinnedBuild {
		return false, nil
	}
	return false, fmt.Errorf("the registry's %s would replace the image that was built here: to go on building it, "+
		"add --build or `pull_policy: build`; to run the registry's, write `pull_policy: always`", s.Build.Tag)
}

// lookUpInSwarm is service.LookUpInSwarm, for which a deployer's own image comes first.
func (c *buildChooser) lookUpInSwarm(ctx context.Context, name string) *service.Tag {
	if c.o.deployer {
		if own, found, isThere := findInStack(ctx, c.node, c.stack.Name, name); isThere {
			return service.SwarmsTag(own, found)
		}
	}
	return service.LookUpInSwarm(ctx, c.node, name)
}

// hasBuild reports whether a service can do without a new build.
func (c *buildChooser) hasBuild(ctx context.Context, s *compose.Service) bool {
	have := c.deployed[s.Spec.Name]
	if hasImage(have, s.Build.Tag) && !c.hasLostImage(ctx, have) {
		return true
	}
	return c.lookUpInSwarm(ctx, s.Build.Tag).Err == nil
}

// hasImage reports whether a deployed service was given a tag, and got an image for it: a deploy has built or pinned
// one, or a task has found one on its node.
func hasImage(s swarm.Service, tag string) bool {
	if s.Spec.Labels[compose.LabelImage] != tag {
		return false
	}
	return fullName(imageOfSpec(s.Spec)) != fullName(tag) || pointer.Value(s.ServiceStatus).RunningTasks > 0
}

// hasLostImage reports whether a deployed service has no running task, and an image that was built for it and that no
// node has any more, as after a recovery.
func (c *buildChooser) hasLostImage(ctx context.Context, s swarm.Service) bool {
	runs := imageOfSpec(s.Spec)
	mayBeAdmins := c.o.deployer && !imagename.IsReserved(runs) // which a deployer cannot look for
	if pointer.Value(s.ServiceStatus).RunningTasks > 0 || mayBeAdmins {
		return false
	}
	found, err := c.node.DistributionInspect(ctx, runs, "")
	if found.Descriptor.Annotations[api.AnnotationOffSite] != "" {
		return !c.o.noBuild && !c.o.Sealed
	}
	if strings.Contains(runs, "@") { // it may be in a registry that does not answer
		return errdefs.IsNotFound(err)
	}
	return err != nil && !client.IsErrConnectionFailed(err)
}
