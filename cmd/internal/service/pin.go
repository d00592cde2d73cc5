package service

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/internal/health"
	"github.com/meshswarm/meshswarm/internal/ownapi"
)

// pinImage adds the digest and the platforms of its image to a service's spec. Docker's client does that, too, but it
// drops the reason of a failure, and always continues. has is the service's current task spec, or nil if the service is
// new.
func pinImage(ctx context.Context, p *command.Program, node *client.Client, spec *swarm.ServiceSpec,
	has *swarm.TaskSpec, auth string) error {
	t := &spec.TaskTemplate
	named, err := reference.ParseNormalizedNamed(imageOf(*t))
	if err != nil {
		return nil // an ID, or a name that the node refuses
	}
	named = reference.TagNameOnly(named)
	name := reference.FamiliarString(named)
	if _, pinned := named.(reference.Digested); pinned {
		found, err := node.DistributionInspect(ctx, name, auth)
		if err != nil {
			noteInaccessible(p, name, err)
		}
		setPlatforms(t, found)
		return ctx.Err()
	}
	tag := LookUpTag(ctx, p, node, name, auth)
	user := TagUser{Name: spec.Name, Has: has, Unchanged: has != nil && hasTag(*has, name)}
	keepsDigest := has != nil && IsPinnedTo(*has, name)
	if tag.Err != nil && !errdefs.IsConflict(tag.Err) && !keepsDigest {
		noteInaccessible(p, name, tag.Err)
		return ctx.Err()
	}
	other, err := tag.Substitute(ctx, p, node, user)
	if other != nil {
		TakeImage(t, other)
	} else if tag.Err == nil {
		printNote(p, UncheckedNote(name, tag.Found))
		t.ContainerSpec.Image = name + "@" + tag.Found.Descriptor.Digest.String()
		setPlatforms(t, tag.Found)
	}
	return cmp.Or(ctx.Err(), err)
}

func noteInaccessible(p *command.Program, name string, err error) {
	fmt.Fprintf(p.Err, "image %s could not be accessed on a registry to record its digest, so nodes may run "+
		"different versions of it: %v\n", name, err)
}

func setPlatforms(t *swarm.TaskSpec, found registry.DistributionInspect) {
	if len(found.Platforms) > 0 {
		t.Placement = new(command.ValueOf(t.Placement))
		t.Placement.Platforms = Platforms(found.Platforms)
	}
}

// UncheckedNote returns a note if a tag was resolved to a manager's own image, because no registry has confirmed it.
// Otherwise it returns "".
func UncheckedNote(name string, found registry.DistributionInspect) string {
	why := found.Descriptor.Annotations[ownapi.AnnotationUnchecked]
	if why == "" {
		return ""
	}
	if why == ownapi.BuiltInSwarm {
		return fmt.Sprintf("using the swarm's newest build of %s (%.12s)", name, found.Descriptor.Digest.Encoded())
	}
	return fmt.Sprintf("using a manager's image %s, as no registry has confirmed the tag: %s", name,
		health.OneLine(shortCause(why)))
}

// shortCause reduces the error of a request that did not reach its server to the last part, such as "no such host".
func shortCause(text string) string {
	if i := strings.LastIndex(text, ": "); i >= 0 && strings.Contains(text, "dial tcp") {
		return text[i+2:]
	}
	return text
}

// Platforms are the platforms of an image in the registry, with the names that nodes use. As with Docker, variants of
// ARM are left to the node.
func Platforms(list []ocispec.Platform) []swarm.Platform {
	var out []swarm.Platform
	for _, p := range list {
		if strings.EqualFold(p.Architecture, "arm") {
			p.Architecture = ""
		}
		out = append(out, swarm.Platform{Architecture: p.Architecture, OS: p.OS})
	}
	return out
}
