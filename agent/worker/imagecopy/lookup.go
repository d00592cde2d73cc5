package imagecopy

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/distribution/reference"
	dockerimage "github.com/docker/docker/api/types/image"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/state/imagename"
)

// Image is an image that an engine has.
type Image struct {
	// ID is the hash of the image's configuration, or of its manifest if the engine has containerd's store: sha256:….
	ID string `json:"ID"`
	// Size is that of all layers, in bytes.
	Size int64 `json:"Size"`
	// Local is true if no registry is known to have the image by the requested name: it was built, loaded or tagged
	// here.
	Local bool `json:"Local"`
	// Unpushed is true if the swarm has built it, and no registry should be asked for it (state.Image.Unpushed).
	Unpushed bool `json:"Unpushed,omitempty"`
	// Digests are those in registries, with the name there: shop@sha256:…. Podman, and Docker with containerd's store,
	// have one for each name, even if no registry has the image.
	Digests []string `json:"Digests,omitempty"`
	// Created is when the image was built, and Tagged when it last got a name in the engine, if that is known.
	Created time.Time `json:"Created,omitzero"`
	Tagged  time.Time `json:"Tagged,omitzero"`

	Architecture string `json:"Architecture"`
	OS           string `json:"OS"`
	Variant      string `json:"Variant"`
}

// Inspector is an engine that can be asked for its images.
type Inspector interface {
	ImageInspect(ctx context.Context, name string, o ...client.ImageInspectOption) (dockerimage.InspectResponse, error)
}

// digestRepository is the repository of the tags for copied images. Such a tag is a digest by which a service refers to
// the image, and which the engine does not know: a registry's, or the image's ID in another kind of engine.
const digestRepository = "meshswarm/copy"

func digestTag(digest string) string {
	_, hash, _ := strings.Cut(digest, ":")
	if hash == "" {
		return ""
	}
	return digestRepository + ":" + hash
}

// Tagger is an engine that can give images more names.
type Tagger interface {
	Inspector
	ImageTag(ctx context.Context, image, name string) error
}

// Lookup finds an image in an engine by its name in a service: a name, a name with a digest, or an ID. The digest may
// be a registry's, or for an image that is in no registry, its ID. use is what to call the image in requests to the
// engine: a readable name if possible, and "" if the engine does not have the image.
func Lookup(ctx context.Context, engine Inspector, name string) (found Image, use string, err error) {
	for _, use := range []string{name, DigestOf(name), digestTag(DigestOf(name))} {
		if use == "" {
			continue
		}
		i, err := engine.ImageInspect(ctx, use)
		if cerrdefs.IsNotFound(err) {
			continue
		}
		if err != nil {
			return Image{}, "", fmt.Errorf("look for image %s: %w", name, err)
		}
		if tag := tagOf(name); use != name && tag != "" && slices.Contains(i.RepoTags, tag) {
			use = tag
		} else if strings.HasPrefix(use, digestRepository) {
			use = i.ID
		}
		created, _ := time.Parse(time.RFC3339Nano, i.Created) // an image need not say it
		local := len(digestsOf(i.RepoDigests, name)) == 0 || imagename.IsReserved(name)
		return Image{
			ID: i.ID, Size: i.Size, Local: local, Digests: i.RepoDigests,
			Architecture: i.Architecture, OS: i.Os, Variant: i.Variant,
			Created: created, Tagged: i.Metadata.LastTagTime,
		}, use, nil
	}
	return Image{}, "", nil
}

// Tag gives an image of the engine the names by which Lookup should find it: its name in a service, unless another
// image has that name, and the digests of the same image that the engine does not know. id is the engine's own ID.
func Tag(ctx context.Context, engine Tagger, id, name string, digests ...string) error {
	if tag := tagOf(name); tag != "" {
		_, taken, err := Lookup(ctx, engine, tag)
		if err != nil {
			return err
		}
		if taken == "" {
			if err := engine.ImageTag(ctx, id, tag); err != nil {
				return err
			}
		}
	}
	for _, wanted := range append(digests, name) {
		if DigestOf(wanted) == "" {
			continue
		}
		found, _, err := Lookup(ctx, engine, wanted)
		if err != nil {
			return err
		}
		if found.ID != id {
			if err := engine.ImageTag(ctx, id, digestTag(DigestOf(wanted))); err != nil {
				return err
			}
		}
	}
	return nil
}

// Reference returns the reference by which a registry returns exactly this image, even if the tag has moved since. It
// returns name itself if that has a digest, or if there is not exactly one digest to use.
func (i Image) Reference(name string) string {
	digests := digestsOf(i.Digests, name)
	// Several digests are those of a multi-platform image, and of the image for the manager's platform.
	if DigestOf(name) != "" || len(digests) != 1 {
		return name
	}
	return digests[0]
}

// digestsOf returns the digests that belong to a name's repository, and for an ID all of them.
func digestsOf(digests []string, name string) (own []string) {
	want, err := reference.ParseNormalizedNamed(name)
	if err != nil {
		return digests
	}
	for _, d := range digests {
		ref, err := reference.ParseNormalizedNamed(d)
		if _, ok := ref.(reference.Canonical); err == nil && ok && ref.Name() == want.Name() {
			own = append(own, d)
		}
	}
	return own
}

// Name returns an image's name as engines have it, with a tag if it has neither tag nor digest.
func Name(raw string) string {
	ref, err := reference.ParseNormalizedNamed(raw)
	if err != nil {
		return raw // an image ID, or an invalid name that the engine will reject
	}
	return reference.FamiliarString(reference.TagNameOnly(ref))
}

// DigestOf returns the digest in an image's name, or "".
func DigestOf(name string) string {
	ref, err := reference.ParseAnyReference(name)
	if err != nil {
		return ""
	}
	if d, ok := ref.(reference.Digested); ok {
		return d.Digest().String()
	}
	return ""
}

// tagOf returns a name without its digest, or "" if the rest is not a name for an engine.
func tagOf(name string) string {
	ref, err := reference.ParseAnyReference(name)
	if err != nil {
		return ""
	}
	named, ok := ref.(reference.Named)
	if !ok {
		return ""
	}
	if tagged, ok := named.(reference.Tagged); ok {
		return reference.FamiliarName(named) + ":" + tagged.Tag()
	}
	if DigestOf(name) != "" {
		return "" // a digest without a tag does not mean latest
	}
	return reference.FamiliarString(reference.TagNameOnly(named))
}

// validID reports whether id is a full image ID, which a node must know to get the image.
func validID(id string) bool {
	return strings.HasPrefix(id, "sha256:") && DigestOf(id) == id
}
