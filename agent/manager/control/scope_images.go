package control

import (
	"fmt"
	"slices"
	"strings"

	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/imagename"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// The checks of the images that a deployer names. A node runs whatever it has under a tag, and finds an image by its
// digest alone. So a stack may name an image only if
//
//   - the stack has it already, in a service or in its history;
//   - it is a tag of the stack, or a shared one (package imagename);
//   - or it has a digest, and the stack could get it by that name (scope_registries.go).
//
// In this file, v is the whole swarm, so a message must not quote anything from it.

// namedImage is an image in an object's spec, with its Compose key.
type namedImage struct{ key, image string }

func (i namedImage) deny(format string, args ...any) api.Denial {
	message := fmt.Sprintf("the image %.300s ", i.image) + fmt.Sprintf(format, args...)
	return api.Denial{Key: i.key, Message: message}
}

// imagesOfService returns the image of a service, and those of its hooks.
func imagesOfService(spec *swarm.ServiceSpec) (images []namedImage) {
	if spec == nil || spec.TaskTemplate.ContainerSpec == nil {
		return nil
	}
	images = append(images, namedImage{"image", spec.TaskTemplate.ContainerSpec.Image})
	for _, h := range state.PreStartHooks(spec) {
		if h.Image != "" {
			images = append(images, namedImage{"pre_start", h.Image})
		}
	}
	return images
}

// imagesOfSecret returns the image with a project's files that a secret names. Nodes accept only a name with a digest.
func imagesOfSecret(spec *swarm.SecretSpec) (images []namedImage) {
	if name := spec.Labels[projectfiles.LabelImage]; name != "" {
		images = append(images, namedImage{"labels", name})
	}
	large, _ := projectfiles.ParseLarge(spec.Data) // nodes refuse such a secret, too
	if large != nil && hasDigest(large.Image) && large.Image != spec.Labels[projectfiles.LabelImage] {
		images = append(images, namedImage{"file", large.Image})
	}
	return images
}

func hasDigest(name string) bool {
	ref, _ := reference.ParseAnyReference(name)
	_, digested := ref.(reference.Digested)
	return digested
}

// ImagesOfStacks returns the images that some stacks have: in their services, their history and their secrets.
func ImagesOfStacks(v state.View, wanted func(stack string) bool) (names []string) {
	var images []namedImage
	for _, s := range v.Services() {
		if wanted(s.Spec.Labels[state.LabelStack]) {
			images = append(append(images, imagesOfService(&s.Spec)...), imagesOfService(s.PreviousSpec)...)
		}
	}
	for _, d := range slices.Backward(v.Deploys("")) {
		if !wanted(d.Stack) {
			continue
		}
		for i := range d.Services {
			images = append(images, imagesOfService(&d.Services[i].Spec)...)
		}
	}
	for _, s := range v.Secrets() {
		if wanted(s.Spec.Labels[state.LabelStack]) && s.Spec.Labels[projectfiles.LabelImage] != "" {
			names = append(names, s.Spec.Labels[projectfiles.LabelImage])
		}
	}
	for _, i := range images {
		names = append(names, i.image)
	}
	return names
}

// newImages returns those of the images that are not among the stack's ImagesOfStacks.
func newImages(v state.View, stack string, images []namedImage) []namedImage {
	if len(images) == 0 {
		return nil
	}
	has := ImagesOfStacks(v, func(other string) bool { return other == stack })
	return slices.DeleteFunc(images, func(i namedImage) bool { return slices.Contains(has, i.image) })
}

// nodesRepositories are the names that nodes give images themselves.
var nodesRepositories = []string{"meshswarm/copy", "meshswarm/sandbox", projectfiles.Repository}

// endsLikeNodes reports whether Podman, which also finds images by the ends of their names, could take an image for one
// of nodesRepositories.
func endsLikeNodes(named reference.Named) bool {
	endsWith := func(repository string) bool { return strings.HasSuffix(named.Name(), "/"+repository) }
	return slices.ContainsFunc(nodesRepositories, endsWith)
}

// formDenials returns a denial for each of a stack's new images that its name alone rules out.
func formDenials(stack string, images []namedImage) (denials []api.Denial) {
	for _, i := range images {
		named, err := reference.ParseNormalizedNamed(i.image)
		switch {
		case err != nil || strings.HasPrefix(i.image, "sha256:"):
			denials = append(denials, i.deny("is no name: only admins may run an image by its ID"))
		case imagename.StackOf(i.image) == stack, imagename.IsShared(i.image):
		case imagename.IsReserved(i.image), endsLikeNodes(named):
			denials = append(denials, i.deny("does not belong to stack %s", stack))
		case !hasDigest(i.image):
			denials = append(denials, i.deny("has no digest, so it could be another stack's: leave out "+
				"`--resolve-image never` or `--no-resolve-image`, so that the command finds it in a registry or among "+
				"the shared images; if it is in neither, build it, or have an admin run `meshswarm image share %.300s`",
				i.image))
		}
	}
	return denials
}

// imageDenials returns the images in a service's spec whose names a deployer may not use. It does no I/O.
func imageDenials(v state.View, _ *state.Scope, spec *swarm.ServiceSpec) []api.Denial {
	stack := spec.Labels[state.LabelStack]
	return formDenials(stack, newImages(v, stack, imagesOfService(spec)))
}

// filesImageDenials is imageDenials for a secret, which may name the image with a project's files.
func filesImageDenials(v state.View, _ *state.Scope, spec *swarm.SecretSpec) []api.Denial {
	stack := spec.Labels[state.LabelStack]
	return formDenials(stack, newImages(v, stack, imagesOfSecret(spec)))
}
