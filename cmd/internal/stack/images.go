package stack

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/internal/stackimage"
)

// chooseImage pins a service's image to the digest that the registry has now. If the registry gives no answer, or
// --resolve-image says not to ask it, a service whose tag is unchanged keeps the digest that it has.
func (plan *stackPlan) chooseImage(ctx context.Context, s *compose.Service, have *swarm.ServiceSpec) error {
	task := &s.Spec.TaskTemplate
	image := s.Spec.Labels[compose.LabelImage]
	user := service.TagUser{Name: s.Spec.Name}
	if have != nil && have.TaskTemplate.ContainerSpec != nil {
		user.Has = &have.TaskTemplate
		user.Unchanged = have.Labels[compose.LabelImage] == image
	}
	if task.ContainerSpec.Image != image {
		return plan.keepSameBuild(ctx, task, user)
	}
	named, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return nil // an ID
	}
	_, pinned := named.(reference.Digested)
	if !pinned {
		task.ContainerSpec.Image = reference.FamiliarString(reference.TagNameOnly(named))
	}
	if err := plan.checkPinned(ctx, s, "image", image); err != nil {
		return err
	}
	builder := builderOf(plan.stack, s)
	built := plan.o.builds(builder) // only in a dry run, which builds nothing
	keepsBuild := builder != nil && builder.Build.Alone && user.Unchanged
	isChosen := pinned || built || keepsBuild
	resolves := plan.o.Resolve == ResolveAlways || (plan.o.Resolve == resolveChanged && !user.Unchanged)
	if resolves && !isChosen {
		return plan.pinImage(ctx, task, image, user)
	}
	if keepsBuild && !built {
		plan.warnOfNewerBuild(ctx, user, builder.Build.Tag)
	}
	if user.Unchanged {
		service.TakeImage(task, user.Has)
	} else if built && plan.o.deployer { // the managers would refuse the name in the files
		task.ContainerSpec.Image, err = stackimage.In(plan.stack.Name, image)
	}
	return err
}

// keepSameBuild keeps a service's present image name if the image that was just built is the same image, because a new
// name alone would replace its tasks.
func (plan *stackPlan) keepSameBuild(ctx context.Context, task *swarm.TaskSpec, user service.TagUser) error {
	if !user.Unchanged {
		return nil
	}
	runs := user.Has.ContainerSpec.Image
	byOtherKindOfUser := stackimage.IsReserved(runs) != stackimage.IsReserved(task.ContainerSpec.Image)
	if byOtherKindOfUser && plan.isSameImage(ctx, task.ContainerSpec.Image, runs) {
		task.Placement.Platforms = nil
		service.TakeImage(task, user.Has)
		return nil
	}
	_, digest, pinned := strings.Cut(runs, "@")
	if !pinned {
		return nil
	}
	built, err := plan.node.ImageInspect(ctx, task.ContainerSpec.Image)
	if errdefs.IsNotFound(err) { // another manager has built it
		var found registry.DistributionInspect
		found, err = plan.node.DistributionInspect(ctx, task.ContainerSpec.Image, "")
		built.ID = found.Descriptor.Digest.String()
	}
	if err != nil {
		return fmt.Errorf("service %s: inspect the built image: %w", user.Name, err)
	}
	pushed := slices.ContainsFunc(built.RepoDigests, func(d string) bool { return strings.HasSuffix(d, "@"+digest) })
	if built.ID == digest || pushed {
		task.Placement.Platforms = nil
		service.TakeImage(task, user.Has)
	}
	return nil
}

// pinImage adds the digest to a task's tag. image is that tag as the files spell it.
func (plan *stackPlan) pinImage(ctx context.Context, task *swarm.TaskSpec, image string, user service.TagUser) error {
	tag, err := plan.askRegistry(ctx, image)
	if err != nil {
		return err
	}
	// `service update` may have given the service the tag before the files did.
	if user.Has != nil && service.IsPinnedTo(*user.Has, image) {
		user.Unchanged = true
	}
	if isChosen, err := plan.chooseWithoutRegistry(ctx, task, tag, user); isChosen || err != nil {
		return err
	}
	plan.noteAnswer(tag)
	if tag.Err != nil && !errdefs.IsConflict(tag.Err) {
		if user.Unchanged {
			service.TakeImage(task, user.Has)
		}
		plan.noteUnanswered(user.Name, image, task.ContainerSpec.Image)
		return nil
	}
	other, err := tag.Substitute(ctx, plan.p, plan.node, user)
	if other != nil {
		service.TakeImage(task, other)
	}
	if other != nil || tag.Err != nil {
		return err
	}
	found := tag.Found
	if err := found.Descriptor.Digest.Validate(); err != nil {
		return fmt.Errorf("service %s: image %s: %w", user.Name, image, err)
	}
	asBuilt, err := stackimage.Unique(image, found.Descriptor.Digest.String())
	if err == nil && user.Unchanged && asBuilt == user.Has.ContainerSpec.Image {
		service.TakeImage(task, user.Has) // the same image under another name would replace the tasks
		return nil
	}
	task.ContainerSpec.Image += "@" + found.Descriptor.Digest.String()
	// Only the registry knows all platforms of the image that runs, and at its limit it may not tell them.
	complete := len(found.Platforms) > 0 && found.Descriptor.Annotations[ownapi.AnnotationUnchecked] == ""
	if !complete && user.Unchanged && task.ContainerSpec.Image == user.Has.ContainerSpec.Image {
		service.TakeImage(task, user.Has)
	} else if len(task.Placement.Platforms) == 0 {
		task.Placement.Platforms = service.Platforms(found.Platforms)
	}
	return nil
}

// askRegistry asks once for each image.
func (plan *stackPlan) askRegistry(ctx context.Context, image string) (*service.Tag, error) {
	if tag := plan.registry[image]; tag != nil {
		return tag, nil
	}
	if plan.o.deployer && isStacksBuild(ctx, plan.node, plan.stack.Name, image) {
		plan.registry[image] = &service.Tag{Name: image, Err: errdefs.ErrNotFound.WithMessage(ownapi.BuiltInSwarm)}
		return plan.registry[image], nil
	}
	auth, err := plan.auth(image)
	if err != nil {
		return nil, err
	}
	tag := service.LookUpTag(ctx, plan.p, plan.node, image, auth)
	plan.registry[image] = tag
	return tag, ctx.Err()
}

// noteAnswer tells the user, once for each tag, if its registry has not confirmed it.
func (plan *stackPlan) noteAnswer(tag *service.Tag) {
	if slices.Contains(plan.noted, tag) {
		return
	}
	plan.noted = append(plan.noted, tag)
	switch unchecked := service.UncheckedNote(tag.Name, tag.Found); {
	case tag.Err == nil && unchecked != "":
		plan.note("%s", unchecked)
	case tag.Err != nil && !errdefs.IsConflict(tag.Err):
		plan.noteMissing(tag.Name, tag.Err)
	}
}

// noteMissing reports why a registry has not described an image.
func (plan *stackPlan) noteMissing(image string, err error) {
	if !errdefs.IsUnauthorized(err) && !errdefs.IsPermissionDenied(err) {
		plan.unanswered[image] = output.OneLine(strings.TrimPrefix(err.Error(), "Error response from daemon: "))
		return
	}
	remedy := "deploy with --with-registry-auth, after `meshswarm login`"
	if plan.o.auth {
		remedy = "renew it with `meshswarm login`"
	}
	fmt.Fprintf(plan.p.Err, "note: the registry requires a login for %s, or has no such image: %s; until then tasks "+
		"start only on nodes that have it, and services keep the image that they have\n", image, remedy)
}

// noteUnanswered handles a service whose tag could not be resolved. kept is the image that it gets. If that is pinned,
// it prints a note. Otherwise it records the tag for noteUnresolved.
func (plan *stackPlan) noteUnanswered(service, image, kept string) {
	why, untold := plan.unanswered[image]
	switch _, digest, pinned := strings.Cut(kept, "@sha256:"); {
	case !untold:
	case pinned:
		fmt.Fprintf(plan.p.Err, "note: service %s keeps its old image (%.12s), as the registry has not said which "+
			"image %s is now: %s\n", service, digest, image, why)
	case !slices.Contains(plan.local, image):
		plan.local = append(plan.local, image)
	}
}

// noteUnresolved names the images that services get without a digest: first those that their registries do not have,
// then those whose registries have not answered.
func (plan *stackPlan) noteUnresolved() {
	var unknown, unanswered []string
	for _, image := range plan.local {
		if errdefs.IsNotFound(plan.registry[image].Err) {
			unknown = append(unknown, image)
		} else {
			unanswered = append(unanswered, image)
		}
	}
	note := func(what string, images []string) {
		if len(images) > 0 {
			fmt.Fprintf(plan.p.Err, "note: %s %s, and no manager has such an image: tasks start only on nodes that "+
				"have it, and running ones stay until then; check the name, or build or load it (%s: %s)\n", what,
				strings.Join(images, ", "), images[0], plan.unanswered[images[0]])
		}
	}
	note("the registry does not have", unknown)
	note("no registry answers for", unanswered)
}
