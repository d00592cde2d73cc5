package imagecopy

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	dockerimage "github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/registry"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state/imagename"
)

const annotationTagged = "meshswarm.tagged"

// Describe answers Docker's distribution request when no registry does: it returns the digest by which all nodes get
// the image that a name refers to. A tag refers to the image that got it last, on any manager. The digest is the
// registry's if the image came from a registry, and otherwise its ID.
func (x *Exchange) Describe(ctx context.Context, name string) (registry.DistributionInspect, error) {
	found, lostOn, err := x.locate(ctx, name)
	if err != nil {
		return registry.DistributionInspect{}, err
	}
	d := found.descriptor(name)
	if lostOn != "" {
		d.Annotations[api.AnnotationLost] = lostOn
	}
	if found.isOffSite {
		d.Annotations[api.AnnotationOffSite] = "true"
	}
	isRecorded := found.MadeOn != "" || found.isOffSite
	if found.Local && !found.Fetched && !isRecorded {
		d.Annotations[api.AnnotationOfEngine] = "true"
	}
	return registry.DistributionInspect{
		Descriptor: d,
		Platforms:  []ocispec.Platform{{Architecture: found.Architecture, OS: found.OS, Variant: found.Variant}},
	}, nil
}

// locate returns the image that a name means, if a node may have it or the backups do. If only a node that is down may,
// lostOn is its name. A tag never falls back to an image that is older than the recorded one.
func (x *Exchange) locate(ctx context.Context, name string) (found offer, lostOn string, _ error) {
	offers, silent, _ := x.offers(ctx, name)
	if len(offers) == 0 {
		return offer{}, "", ErrNowhere
	}
	found = best(offers)
	if !found.Absent || slices.Contains(silent, found.MadeOn) || x.workerHas(ctx, found.ID) {
		return found, "", nil
	}
	isTagOfBuild := found.Unpushed && !isExact(name, found.ID) // a deploy builds it again
	if found.MadeOn != "" && !isTagOfBuild && x.isOffSite(ctx, found.ID) {
		found.isOffSite = true
		return found, "", nil
	}
	if !isExact(name, found.ID) && x.cfg.DownNode != nil {
		if node, isDown := x.cfg.DownNode(found.MadeOn); isDown {
			return found, cmp.Or(node, found.MadeOn), nil
		}
	}
	return offer{}, "", ErrNowhere
}

// workerHas reports whether a worker has the image with an ID.
func (x *Exchange) workerHas(ctx context.Context, id string) bool {
	workers := slices.DeleteFunc(slices.Clone(x.cfg.Peers()), func(p Peer) bool { return p.Manager })
	for group := range slices.Chunk(workers[:min(len(workers), maxWorkers)], maxRequests) {
		if len(x.holderIDs(ctx, group, id)) > 0 {
			return true
		}
	}
	return false
}

// Provide makes a tag in this node's engine mean what it means in the swarm, for a build that starts from it. It does
// nothing for an image that came from a registry, or that no manager knows.
func (x *Exchange) Provide(ctx context.Context, tag string) error {
	if err := x.withdraw(ctx, tag); err != nil {
		return err
	}
	found, _, err := x.locate(ctx, tag)
	if err != nil || !found.Local || DigestOf(tag) != "" {
		return nil
	}
	have, _, err := Lookup(ctx, x.cfg.Engine, tag)
	if err != nil || have.ID == found.ID {
		return err
	}
	own, err := x.Copy(ctx, found.ID, tag, func(string) {})
	if err != nil {
		return fmt.Errorf("copy the image %s from another node: %w", tag, err)
	}
	named := x.naming(ctx, own)
	defer named(own)
	return x.cfg.Engine.ImageTag(ctx, own, Name(tag))
}

// withdraw removes a tag from this node's engine if it is a shared one that was removed on another manager. The image
// stays for the services that have it.
func (x *Exchange) withdraw(ctx context.Context, tag string) error {
	f := x.cfg.Fetched
	if f == nil || !imagename.IsShared(tag) || x.recorded(tag) != nil {
		return nil
	}
	own, use, err := Lookup(ctx, x.cfg.Engine, tag)
	if err != nil || use == "" {
		return err
	}
	isFetched := f.onlyFetched(own)
	if !x.isWithdrawn(offer{Image: own, Fetched: isFetched}, tag) {
		return nil
	}
	if isFetched {
		named := x.naming(ctx, own.ID)
		defer named(own.ID)
		if err := x.cfg.Engine.ImageTag(ctx, own.ID, digestTag(own.ID)); err != nil {
			return err
		}
	}
	_, err = f.Engine.ImageRemove(ctx, tag, dockerimage.RemoveOptions{})
	return err
}

func (i Image) descriptor(name string) ocispec.Descriptor {
	d := ocispec.Descriptor{Digest: digest.Digest(i.ID)}
	digests := digestsOf(i.Digests, name)
	if len(digests) > 0 {
		d.Digest = digest.Digest(DigestOf(digests[0]))
	}
	if i.Local || len(digests) == 0 {
		d.MediaType = api.MediaTypeLocal
	}
	d.Annotations = map[string]string{
		ocispec.AnnotationCreated: i.Created.Format(time.RFC3339Nano),
		annotationTagged:          i.Tagged.Format(time.RFC3339Nano),
	}
	if i.Unpushed {
		d.Annotations[api.AnnotationUnpushed] = "true"
	}
	return d
}

// Described decodes the descriptor in an answer of Describe. It sets Local, Unpushed, Created and Tagged, and for a
// local image ID.
func Described(d ocispec.Descriptor) (i Image) {
	if d.MediaType == api.MediaTypeLocal {
		i.ID, i.Local = d.Digest.String(), true
	}
	i.Unpushed = d.Annotations[api.AnnotationUnpushed] != ""
	i.Created, _ = time.Parse(time.RFC3339Nano, d.Annotations[ocispec.AnnotationCreated])
	i.Tagged, _ = time.Parse(time.RFC3339Nano, d.Annotations[annotationTagged])
	return i
}
