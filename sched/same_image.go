package sched

import (
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// labelImage is Docker's label for a service's image as its Compose file names it.
const labelImage = "com.docker.stack.image"

// buildSuffix matches the beginning of an image's ID, which a deploy adds to the tag of each image that it builds.
var buildSuffix = lazyregexp.New(`-[0-9a-f]{12}$`)

// haveSameImage reports whether two services run the same image, under whichever names.
func haveSameImage(a, b *swarm.ServiceSpec) bool { return imageIdentity(a) == imageIdentity(b) }

// imageIdentity returns the digest or ID in the name of a service's image, or else the name.
func imageIdentity(spec *swarm.ServiceSpec) string {
	c := spec.TaskTemplate.ContainerSpec
	if c == nil {
		return ""
	}
	if _, digest, isPinned := strings.Cut(c.Image, "@"); isPinned {
		return digest
	}

	// A user's own tag may end in a commit, which different images share.
	written := spec.Labels[labelImage]
	if id := buildSuffix.FindString(c.Image); id != "" && written != "" && written != c.Image {
		return id
	}
	return c.Image
}
