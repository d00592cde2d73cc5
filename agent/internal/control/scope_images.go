package control

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/checkout"
	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/internal/stackimage"
	"github.com/meshswarm/meshswarm/raft/state"
)

// The checks of the images that a deployer names. A node runs whatever it has under a tag, and finds an image by its
// digest alone. So a stack may name an image only if
//
//   - the stack has it already, in a service or in its history;
//   - it is a tag of the stack, or a shared one (package stackimage);
//   - or it has a digest, and Backend.ConfirmImage finds that the stack could get it.
//
// v is the whole swarm, so a message must not quote it.

// namedImage is an image in an object's spec, with its Compose key.
type namedImage struct{ key, name string }

func (i namedImage) deny(format string, args ...any) ownapi.Denial {
	message := fmt.Sprintf("the image %.300s ", i.name) + fmt.Sprintf(format, args...)
	return ownapi.Denial{Key: i.key, Message: message}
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
	if name := spec.Labels[checkout.LabelImage]; name != "" {
		images = append(images, namedImage{"labels", name})
	}
	large, _ := checkout.ParseLarge(spec.Data) // nodes refuse such a secret, too
	if large != nil && hasDigest(large.Image) && large.Image != spec.Labels[checkout.LabelImage] {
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
		for i := 0; wanted(d.Stack) && i < len(d.Services); i++ {
			images = append(images, imagesOfService(&d.Services[i].Spec)...)
		}
	}
	for _, s := range v.Secrets() {
		if wanted(s.Spec.Labels[state.LabelStack]) && s.Spec.Labels[checkout.LabelImage] != "" {
			names = append(names, s.Spec.Labels[checkout.LabelImage])
		}
	}
	for _, i := range images {
		names = append(names, i.name)
	}
	return names
}

// newImages returns those of the images that a stack does not have.
func newImages(v state.View, stack string, images []namedImage) []namedImage {
	if len(images) == 0 {
		return nil
	}
	has := ImagesOfStacks(v, func(other string) bool { return other == stack })
	return slices.DeleteFunc(images, func(i namedImage) bool { return slices.Contains(has, i.name) })
}

// nodesRepositories are the names that nodes give images themselves.
var nodesRepositories = []string{"meshswarm/copy", "meshswarm/sandbox", checkout.Repository}

// formDenials returns the new images of a stack that are refused by the form of their names.
func formDenials(stack string, images []namedImage) (denials []ownapi.Denial) {
	for _, i := range images {
		named, err := reference.ParseNormalizedNamed(i.name)
		switch {
		case err != nil || strings.HasPrefix(i.name, "sha256:"):
			denials = append(denials, i.deny("is no name: only admins may run an image by its ID"))
		case stackimage.StackOf(i.name) == stack, stackimage.IsShared(i.name):
		case stackimage.IsReserved(i.name), slices.Contains(nodesRepositories, reference.FamiliarName(named)):
			denials = append(denials, i.deny("does not belong to stack %s", stack))
		case !hasDigest(i.name):
			denials = append(denials, i.deny("has no digest, so it could be another stack's: let the command resolve "+
				"it in a registry, build it, or have an admin run `meshswarm image share %.300s`", i.name))
		}
	}
	return denials
}

// imageDenials returns the images in a service's spec whose names a deployer may not use. It does no I/O.
func imageDenials(v state.View, _ *state.Scope, spec *swarm.ServiceSpec) []ownapi.Denial {
	stack := spec.Labels[state.LabelStack]
	return formDenials(stack, newImages(v, stack, imagesOfService(spec)))
}

// filesImageDenials is imageDenials for a secret, which may name the image with a project's files.
func filesImageDenials(v state.View, _ *state.Scope, spec *swarm.SecretSpec) []ownapi.Denial {
	stack := spec.Labels[state.LabelStack]
	return formDenials(stack, newImages(v, stack, imagesOfSecret(spec)))
}

// digestDenials returns the new images of a stack whose digests are not confirmed. It asks registries.
func (b *Backend) digestDenials(
	ctx context.Context, v state.View, stack, auth string, images []namedImage,
) (denials []ownapi.Denial) {
	for _, i := range newImages(v, stack, images) {
		if !hasDigest(i.name) || len(formDenials(stack, []namedImage{i})) > 0 {
			continue
		}
		if err := b.ConfirmImage(ctx, stack, i.name, auth); err != nil {
			denials = append(denials, i.deny("is not one that stack %s has built or can pull (%v): if it is private, "+
				"run `meshswarm login` and add --with-registry-auth", stack, err))
		}
	}
	return denials
}

// loginDenials returns the images whose registries must not get a login that a service has stored for the spec had.
// Nodes send it with each pull, and it may be an admin's. No deployer can read what Docker Hub receives.
func loginDenials(login string, had, spec *swarm.ServiceSpec) (denials []ownapi.Denial) {
	if login == "" {
		return nil
	}
	known := []string{"docker.io"}
	if decoded, err := registry.DecodeAuthConfig(login); err == nil {
		address := strings.TrimPrefix(strings.TrimPrefix(decoded.ServerAddress, "https://"), "http://")
		host, _, _ := strings.Cut(address, "/")
		known = append(known, host)
	}
	for _, i := range imagesOfService(had) {
		known = append(known, registryOf(i.name))
	}
	for _, i := range imagesOfService(spec) {
		host := registryOf(i.name)
		if !stackimage.IsReserved(i.name) && !slices.Contains(known, host) {
			denials = append(denials, i.deny("is in another registry than the one whose login the service has stored: "+
				"run `meshswarm login %s` and add --with-registry-auth, or remove the service first", host))
		}
	}
	return denials
}

// registryOf returns the host of an image's registry, or "" for an ID.
func registryOf(name string) string {
	named, err := reference.ParseNormalizedNamed(name)
	if err != nil {
		return ""
	}
	return reference.Domain(named)
}
