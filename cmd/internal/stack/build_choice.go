package stack

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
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
	if len(neededBuilders(stack, o)) == 0 {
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

	// Each build that is chosen may need further images as its contexts.
	var problems []error
	decided := map[*compose.Service]bool{}
	for {
		open := slices.DeleteFunc(neededBuilders(stack, o), func(s *compose.Service) bool { return decided[s] })
		if len(open) == 0 {
			return errors.Join(append(problems, ctx.Err())...)
		}

		s := open[0]
		decided[s] = true
		source, err := c.sourceOf(ctx, s)
		if err != nil {
			problems = append(problems, fmt.Errorf("%sservice %s: %w", s.BuildAt, s.Key, err))
			continue
		}
		o.addBuildable(s, source, imageOfSpec(c.deployed[s.Spec.Name].Spec))
	}
}

// sourceOf returns where the image of a service with a build section comes from: it is built unless a registry has it.
func (c *buildChooser) sourceOf(ctx context.Context, s *compose.Service) (imageSource, error) {
	if c.o.build {
		return fromBuild, nil
	}
	if strings.Contains(s.Build.Tag, "@") {
		return fromRegistry, nil
	}

	if mayPull(s) {
		if has, err := c.registryHas(ctx, s); has || err != nil {
			return fromRegistry, err
		}
	}
	if c.o.noBuild || c.o.Sealed {
		return c.sourceWithoutBuild(ctx, s)
	}
	return fromBuild, nil
}

// mayPull reports whether a registry may provide the image of a service with a build section. Whatever a registry has
// under a generated name is somebody else's.
func mayPull(s *compose.Service) bool {
	return !s.Build.Alone && s.PullPolicy != compose.PullBuild && s.PullPolicy != compose.PullNever
}

// sourceWithoutBuild is sourceOf for a deploy that builds nothing, and an image that no registry has.
func (c *buildChooser) sourceWithoutBuild(ctx context.Context, s *compose.Service) (imageSource, error) {
	name, have := s.Build.Tag, c.deployed[s.Spec.Name]
	newest, otherStack := c.o.newestBuild(ctx, c.node, c.stack.Name, name)
	hasBuild := newest.Err == nil || (hasImage(have, name) && !c.hasLostImage(ctx, have))

	toBuild := "leave out --no-build"
	if c.o.Sealed {
		toBuild = "run `meshswarm deploy` in the project's directory"
	}
	toAdopt := fmt.Sprintf("to deploy that one, run `meshswarm image tag %s %[1]s` first", name)
	switch {
	case hasBuild && otherStack != "":
		fmt.Fprintf(c.p.Err, "note: service %s gets this stack's build of %s, not the newer one of stack %s: %s\n",
			s.Key, name, otherStack, toAdopt)
		return fromEarlierBuild, nil
	case hasBuild:
		return fromEarlierBuild, nil
	case otherStack != "":
		return fromEarlierBuild, fmt.Errorf("the swarm's only build of %s is from stack %s: %s; %s", name, otherStack,
			toBuild, toAdopt)
	case mayPull(s):
		return fromRegistry, nil // the nodes may have it
	}
	return fromEarlierBuild, fmt.Errorf("the swarm has no build of %s: %s", name, toBuild)
}

// registryHas reports whether a registry has the image that a service names. As with Compose, a failure counts as no,
// because registries also deny access to names that they do not have, unless the swarm has got the image from there.
func (c *buildChooser) registryHas(ctx context.Context, s *compose.Service) (bool, error) {
	have := c.deployed[s.Spec.Name]
	keepsTag := hasImage(have, s.Build.Tag)
	if keepsTag && c.o.Resolve != ResolveAlways {
		return c.runsPulledImage(ctx, have), nil
	}

	tag, err := c.o.askRegistry(ctx, c.p, c.node, c.stack.Name, s.Build.Tag)
	if err != nil {
		return false, err
	}
	if tag.IsConfirmed() {
		return c.acceptsRegistry(ctx, s, tag)
	}

	if c.o.deployer {
		if own, _ := c.o.newestBuild(ctx, c.node, c.stack.Name, s.Build.Tag); own.Err == nil {
			tag = own
		}
	}
	switch {
	case runsBuild(have.Spec):
		return false, nil
	case tag.Err == nil:
		return tag.IsPulled(), nil
	case keepsTag && strings.Contains(imageOfSpec(have.Spec), "@"):
		return c.runsPulledImage(ctx, have), nil
	}
	return errdefs.IsConflict(tag.Err), nil // a busy registry may well have it
}

// runsPulledImage reports whether a deployed service has an image that was neither built nor loaded in the swarm.
func (c *buildChooser) runsPulledImage(ctx context.Context, s swarm.Service) bool {
	if runsBuild(s.Spec) {
		return false
	}
	if known := service.LookUpInSwarm(ctx, c.node, imageOfSpec(s.Spec)); known.Err == nil {
		return known.IsPulled()
	}
	return !c.hasLostImage(ctx, s)
}

// acceptsRegistry is registryHas for a tag that a registry has confirmed. A service that runs a build goes on being
// built while the registry has that same image, and another image never replaces the build silently.
func (c *buildChooser) acceptsRegistry(ctx context.Context, s *compose.Service, tag *service.Tag) (bool, error) {
	have := c.deployed[s.Spec.Name].Spec
	runs, theirs := imageOfSpec(have), tag.Found.Descriptor.Digest.String()
	if s.PullPolicy == compose.PullAlways || runs == "" || strings.HasSuffix(runs, "@"+theirs) {
		return true, nil
	}

	if runsBuild(have) && isImage(ctx, c.node, runs, theirs) {
		return false, nil
	}
	isPinnedBuild := strings.Contains(runs, "@") && service.LookUpInSwarm(ctx, c.node, runs).IsUnpushed()
	if !runsBuild(have) && !isPinnedBuild {
		return true, nil
	}
	return false, fmt.Errorf("the registry's %s would replace the image that was built here: to go on building it, "+
		"add --build or `pull_policy: build`; to run the registry's, write `pull_policy: always`", s.Build.Tag)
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
