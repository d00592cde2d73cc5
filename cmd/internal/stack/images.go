package stack

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
	"github.com/meshswarm/meshswarm/state/imagename"
)

// chooseImages runs chooseImage for all services. Its error names all images that are missing.
func (plan *stackPlan) chooseImages(ctx context.Context) error {
	var problems []error
	for i := range plan.stack.Services {
		s := &plan.stack.Services[i]
		var have *swarm.ServiceSpec
		if deployed, exists := plan.have.services[s.Spec.Name]; exists {
			have = &deployed.Spec
		}

		err := plan.chooseImage(ctx, s, have)
		problems = append(problems, err)
		if err != nil && !errdefs.IsNotFound(err) {
			break // every other service would wait for the same registry
		}
	}
	return errors.Join(problems...)
}

// chooseImage gives a service the image that was built for it, or pins its tag to the image that it means now. If
// --resolve-image says not to ask, a service whose tag is unchanged keeps the image that it has.
func (plan *stackPlan) chooseImage(ctx context.Context, s *compose.Service, have *swarm.ServiceSpec) error {
	task := &s.Spec.TaskTemplate
	image := s.Spec.Labels[compose.LabelImage]
	user := service.TagUser{Name: s.Spec.Name, WantsNewest: s.PullPolicy == compose.PullAlways}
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

	source := plan.o.sourceOf(s)
	built := source == fromBuild // only in a dry run, which builds nothing
	// By its tag alone, a node could find another stack's build.
	mustPin := source == fromEarlierBuild && !user.Unchanged
	if (mustPin || plan.o.resolves(user.Unchanged)) && !pinned && !built {
		return plan.pinImage(ctx, s, user)
	}
	if user.Unchanged {
		service.TakeImage(task, user.Has)
	} else if built && plan.o.deployer { // the managers would refuse the name in the files
		task.ContainerSpec.Image, err = imagename.In(plan.stack.Name, image)
	}
	return err
}

// resolves reports whether --resolve-image asks to look up a service's tag.
func (o *Options) resolves(isUnchanged bool) bool {
	return o.Resolve == ResolveAlways || (o.Resolve == resolveChanged && !isUnchanged)
}

// keepSameBuild keeps a service's present image name if the image that was just built is the same image, because a new
// name alone would replace its tasks.
func (plan *stackPlan) keepSameBuild(ctx context.Context, task *swarm.TaskSpec, user service.TagUser) error {
	if !user.Unchanged {
		return nil
	}
	runs := user.Has.ContainerSpec.Image
	byOtherKindOfUser := imagename.IsReserved(runs) != imagename.IsReserved(task.ContainerSpec.Image)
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

// pinImage adds the digest to a service's tag.
func (plan *stackPlan) pinImage(ctx context.Context, s *compose.Service, user service.TagUser) error {
	task := &s.Spec.TaskTemplate
	image := s.Spec.Labels[compose.LabelImage]
	tag, err := plan.lookUp(ctx, image, plan.o.sourceOf(s))
	if err != nil {
		return err
	}

	user.WithoutCheck = "add --resolve-image never"
	if user.Unchanged {
		user.WithoutCheck = "add --resolve-image changed"
	}
	// `service update` may have given the service the tag before the files did.
	if user.Has != nil && service.IsPinnedTo(*user.Has, image) {
		user.Unchanged = true
	}
	if isChosen, err := plan.chooseWithoutRegistry(ctx, task, tag, user); isChosen || err != nil {
		return err
	}

	choice, err := tag.Choose(ctx, plan.p, plan.node, user)
	isUnshared := plan.o.deployer && !user.Unchanged && tag.Err != nil && !errdefs.IsConflict(tag.Err)
	if err != nil && isUnshared {
		fmt.Fprintf(plan.p.Err, "note: the tag %s was not found: %s\n", tag.Name, tag.Why())
		return ctx.Err() // the managers refuse all of a deployer's tags without a digest at once
	}
	if err != nil {
		return fmt.Errorf("%s%w", at(s), err)
	}
	if choice.Login != "" {
		plan.renewed[user.Name] = choice.Login
	}
	if choice.Instead != nil {
		service.TakeImage(task, choice.Instead)
		return nil
	}

	if plan.o.DryRun {
		plan.noteUnconfirmed(tag)
	}
	if tag.Err != nil {
		return nil
	}
	return plan.pinToFound(ctx, task, tag, user)
}

// pinToFound gives a task the image that its tag was resolved to.
func (plan *stackPlan) pinToFound(
	ctx context.Context, task *swarm.TaskSpec, tag *service.Tag, user service.TagUser,
) error {
	digest := tag.Found.Descriptor.Digest
	if err := digest.Validate(); err != nil {
		return fmt.Errorf("service %s: image %s: %w", user.Name, tag.Name, err)
	}
	task.ContainerSpec.Image += "@" + digest.String()

	if user.Unchanged {
		runs := user.Has.ContainerSpec.Image
		// The same image under another name would replace the tasks.
		isSameBuild := isBuildOf(runs, tag.Name) && isImage(ctx, plan.node, runs, digest.String())
		// Only the registry knows all platforms of the image that runs, and at its limit it may not tell them.
		hasPlatforms := len(tag.Found.Platforms) > 0 && tag.IsConfirmed()
		if isSameBuild || (!hasPlatforms && task.ContainerSpec.Image == runs) {
			service.TakeImage(task, user.Has)
			return nil
		}
	}
	if len(task.Placement.Platforms) == 0 {
		task.Placement.Platforms = service.Platforms(tag.Found.Platforms)
	}
	return nil
}

// noteUnconfirmed says, once for each tag, why no registry has confirmed it.
func (plan *stackPlan) noteUnconfirmed(tag *service.Tag) {
	note := tag.UncheckedNote()
	switch {
	case errdefs.IsUnauthorized(tag.Err) || errdefs.IsPermissionDenied(tag.Err):
		remedy := "deploy with --with-registry-auth, after `meshswarm login`"
		if plan.o.auth {
			remedy = "renew it with `meshswarm login`"
		}
		note = fmt.Sprintf("the registry requires a login for %s, or has no such image: %s", tag.Name, remedy)
	case errdefs.IsNotFound(tag.Err):
		note = fmt.Sprintf("the registry does not have %s, and no manager has it, so tasks start only on nodes that "+
			"do: check the name, or build or load it (%[1]s: %s)", tag.Name, tag.Why())
	case tag.Err != nil:
		note = fmt.Sprintf("the tag %s was not checked, so the nodes pull it themselves: %s", tag.Name, tag.Why())
	}

	if note != "" && !slices.Contains(plan.o.applying, hashOfNote(note)) {
		plan.note("%s", note)
	}
}
