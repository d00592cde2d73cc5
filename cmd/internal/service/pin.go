package service

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/internal/pointer"
)

// pinImage adds the digest and the platforms of its image to a service's spec. Docker's client does that, too, but it
// drops the reason of a failure, and always continues. current is the service's task spec, or nil if the service is
// new. auth has the login to store, or "", and gets the user's if the stored one has expired.
func pinImage(ctx context.Context, p *command.Program, node *client.Client, spec *swarm.ServiceSpec,
	current *swarm.TaskSpec, auth *string) error {
	t := &spec.TaskTemplate
	named, err := reference.ParseNormalizedNamed(imageOf(*t))
	if err != nil {
		return nil // an ID, or a name that the node refuses
	}
	named = reference.TagNameOnly(named)
	name := reference.FamiliarString(named)
	if _, pinned := named.(reference.Digested); pinned {
		found, _ := node.DistributionInspect(ctx, name, *auth) // without platforms, the tasks report what is wrong
		setPlatforms(t, found)
		return ctx.Err()
	}

	user := TagUser{Name: spec.Name, Has: current, WithoutCheck: "add --no-resolve-image"}
	user.IsCreatedAlone = current == nil
	if current != nil {
		user.Unchanged = hasTag(*current, name)
		user.WantsNewest = IsPinnedTo(*current, name) // nothing else is a reason to name the same tag again
	}
	if user.WantsNewest {
		user.WithoutCheck = "leave out --image"
	}
	tag := LookUpTag(ctx, p, node, name, *auth)
	choice, err := tag.Choose(ctx, p, node, user)
	if err != nil {
		return err
	}

	*auth = cmp.Or(choice.Login, *auth)
	switch {
	case choice.Instead != nil:
		TakeImage(t, choice.Instead)
	case tag.Err != nil:
		fmt.Fprintf(p.Err, "image %s could not be accessed on a registry to record its digest, so nodes may run "+
			"different versions of it: %v\n", name, tag.Err)
	default:
		printNote(p, tag.UncheckedNote())
		t.ContainerSpec.Image = name + "@" + tag.Found.Descriptor.Digest.String()
		setPlatforms(t, tag.Found)
	}
	return ctx.Err()
}

func setPlatforms(t *swarm.TaskSpec, found registry.DistributionInspect) {
	if len(found.Platforms) > 0 {
		t.Placement = new(pointer.Value(t.Placement))
		t.Placement.Platforms = Platforms(found.Platforms)
	}
}

// UncheckedNote returns a note if a tag was resolved to a manager's pulled image, because no registry has confirmed it.
// Otherwise it returns "".
func (t *Tag) UncheckedNote() string {
	if t.inSwarm || t.IsConfirmed() || !t.IsPulled() {
		return ""
	}
	return fmt.Sprintf("using a manager's image %s, as no registry has confirmed the tag: %s", t.Name, t.Why())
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
