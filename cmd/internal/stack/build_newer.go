package stack

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/registry"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/internal/stackimage"
	"github.com/meshswarm/meshswarm/raft/state"
)

// warnOfNewerBuild warns if a service that keeps its image does not have the newest build of its generated tag, as
// after a deploy that was undone or rolled back.
func (plan *stackPlan) warnOfNewerBuild(ctx context.Context, user service.TagUser, tag string) {
	runs := user.Has.ContainerSpec.Image
	name, newest, found := plan.newestBuild(ctx, user, tag)
	if !found || isImage(runs, newest.Descriptor.Digest.String()) {
		return
	}
	// The image may also come from `service update`, or from the other kind of user.
	isEarlierBuild := strings.HasPrefix(runs, name+"-")
	if !isEarlierBuild && (!plan.isNewer(ctx, newest, runs) || plan.isSameImage(ctx, name, runs)) {
		return
	}
	fmt.Fprintf(plan.p.Err, "warning: %s keeps the image %s, and does not use the newer build %.12s of %s: to deploy "+
		"your current code, run `meshswarm deploy --build %s`\n", user, runs,
		strings.TrimPrefix(newest.Descriptor.Digest.String(), "sha256:"), tag, plan.stack.Name)
}

// newestBuild returns the swarm's image with a generated tag, and its name on the nodes. An admin's deploy only looks
// for it if there is a sign of another build, because a manager without a record of the tag would ask a registry.
func (plan *stackPlan) newestBuild(
	ctx context.Context, user service.TagUser, tag string,
) (name string, newest registry.DistributionInspect, found bool) {
	if plan.o.deployer {
		return findInStack(ctx, plan.node, plan.stack.Name, tag)
	}
	runs := user.Has.ContainerSpec.Image
	if !hadLaterImage(plan.history, user.Name, runs) {
		if own, err := plan.node.ImageInspect(ctx, tag); err != nil || isImage(runs, own.ID) {
			return tag, newest, false
		}
	}
	newest, err := plan.node.DistributionInspect(ctx, tag, "")
	// Whatever a registry has under the generated name is somebody else's.
	return tag, newest, err == nil && newest.Descriptor.Annotations[ownapi.AnnotationUnchecked] != ""
}

// hadLaterImage reports whether a deploy has given a service another image after the one that it runs.
func hadLaterImage(history []state.Deploy, name, runs string) bool {
	var images []string
	for _, d := range history {
		for _, s := range d.Services {
			if s.Spec.Name == name {
				images = append(images, command.ValueOf(s.Spec.TaskTemplate.ContainerSpec).Image)
			}
		}
	}
	first := slices.Index(images, runs)
	return first >= 0 && slices.ContainsFunc(images[first:], func(image string) bool { return image != runs })
}

// isImage reports whether the name of a service's image stands for an ID.
func isImage(name, id string) bool {
	return stackimage.IsUnique(name, id) || strings.HasSuffix(name, "@"+id)
}
