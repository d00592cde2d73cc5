package stack

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/imagename"
)

// A deployer is a user who is limited to certain stacks. A deployer's images have reserved names (package imagename),
// while the Compose files use the usual names. This file translates between them, and keeps the deploys of admins and
// deployers from undoing each other.

// findInStack returns the image that a deployer has built under a name, with its name in the stack.
func findInStack(
	ctx context.Context, node *client.Client, stack, name string,
) (own string, _ registry.DistributionInspect, found bool) {
	own, err := imagename.In(stack, name)
	if err != nil {
		return "", registry.DistributionInspect{}, false
	}
	image, err := node.DistributionInspect(ctx, own, "")
	return own, image, err == nil
}

// isStacksBuild reports whether a deployer has built a name that nobody can have pushed, so that no registry is asked.
func isStacksBuild(ctx context.Context, node *client.Client, stack, name string) bool {
	if !service.IsOfficial(name) {
		return false
	}
	_, _, found := findInStack(ctx, node, stack, name)
	return found
}

// chooseWithoutRegistry chooses the image for a tag that no registry has confirmed, if deployers are involved. It
// reports whether it has chosen an image.
func (plan *stackPlan) chooseWithoutRegistry(
	ctx context.Context, task *swarm.TaskSpec, tag *service.Tag, user service.TagUser,
) (isChosen bool, _ error) {
	if tag.IsConfirmed() {
		return false, nil
	}
	runs := ""
	if user.Unchanged {
		runs = user.Has.ContainerSpec.Image
	}
	runsOwn := imagename.StackOf(runs) == plan.stack.Name
	var own string
	var built registry.DistributionInspect
	var isBuilt bool
	if plan.o.deployer {
		own, built, isBuilt = findInStack(ctx, plan.node, plan.stack.Name, tag.Name)
	}
	if !isBuilt {
		// The service may run a build of the other kind of user, which the tag does not know.
		mayRunAdminsBuild := plan.o.deployer && runs != "" && !strings.Contains(runs, "@")
		runsOtherBuild := runsOwn || mayRunAdminsBuild
		if !runsOtherBuild || (tag.Err == nil && plan.isNewer(ctx, tag.Found, runs)) {
			return false, nil
		}
		service.TakeImage(task, user.Has)
		return true, nil
	}
	id := built.Descriptor.Digest.String()
	unique, _ := imagename.Unique(own, id) // own is a valid tag
	runsIt := runs == unique || runs == own+"@"+id
	runsNewer := runs != "" && !runsOwn && !plan.isNewer(ctx, built, runs)
	keepsImage := runsIt || runsNewer
	if !keepsImage && runs != "" {
		keepsImage = plan.isSameImage(ctx, own, runs)
	}
	if keepsImage {
		service.TakeImage(task, user.Has)
		return true, nil
	}
	if err := service.CheckNotLost(tag.Name, built); err != nil {
		return false, err
	}
	task.ContainerSpec.Image = own + "@" + id
	if len(task.Placement.Platforms) == 0 {
		task.Placement.Platforms = service.Platforms(built.Platforms)
	}
	return true, nil
}

// isNewer reports whether a manager's image is known to have been built after the image named than.
func (plan *stackPlan) isNewer(ctx context.Context, image registry.DistributionInspect, than string) bool {
	other, err := plan.node.ImageInspect(ctx, than)
	if err != nil {
		return false
	}
	before, _ := time.Parse(time.RFC3339Nano, other.Created) // an image need not say it
	created, _ := time.Parse(time.RFC3339Nano, image.Descriptor.Annotations[ocispec.AnnotationCreated])
	return created.After(before)
}

// isSameImage reports whether two images on the node have the same files and settings. Admins and deployers share no
// cache, so their builds of the same code differ at least in their times.
func (plan *stackPlan) isSameImage(ctx context.Context, a, b string) bool {
	first, err := plan.node.ImageInspect(ctx, a)
	if err != nil {
		return false
	}
	second, err := plan.node.ImageInspect(ctx, b)
	return err == nil && slices.Equal(first.RootFS.Layers, second.RootFS.Layers) &&
		reflect.DeepEqual(first.Config, second.Config)
}

// checkPinned refuses an image with a digest in a deployer's files, if the managers would refuse it. Their own refusal
// comes only with the deploy, because a dry run has no logins.
func (plan *stackPlan) checkPinned(ctx context.Context, s *compose.Service, key, name string) error {
	if !plan.o.deployer || !strings.Contains(name, "@") {
		return nil
	}
	tag, err := plan.lookUp(ctx, name, fromRegistry)
	if err != nil || tag.Err == nil {
		return err
	}
	uses := func(spec *swarm.ServiceSpec) bool {
		inHook := slices.ContainsFunc(state.PreStartHooks(spec), func(h state.Hook) bool { return h.Image == name })
		return inHook || pointer.Value(spec.TaskTemplate.ContainerSpec).Image == name
	}
	if slices.ContainsFunc(plan.have.sortedServices(), func(have swarm.Service) bool { return uses(&have.Spec) }) {
		return nil
	}
	if _, err := plan.node.ImageInspect(ctx, name); err == nil {
		return nil // the stack has had it
	}
	return fmt.Errorf("%sservice %s: %s: the image %s is not one that stack %s has built or can pull: %w", at(s), s.Key,
		key, name, plan.stack.Name, tag.Err)
}
