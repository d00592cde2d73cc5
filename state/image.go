package state

import (
	"slices"
	"strings"
	"time"
)

// KindImage is the kind of Image.
const KindImage Kind = "image"

// ImageOrigin is how an image has come into the swarm.
type ImageOrigin string

// The origins of images. An image keeps the first of them that applies.
const (
	// ImageBuilt: a user has built it through a manager's API.
	ImageBuilt ImageOrigin = "built"
	// ImageLoaded: a user has loaded, imported or tagged it there.
	ImageLoaded ImageOrigin = "loaded"
	// ImageDeployBuilt: only deploys have built and named it, so nodes remove it when nothing needs it.
	ImageDeployBuilt ImageOrigin = "deploy"
	// ImagePulled: a service got it from a registry.
	ImagePulled ImageOrigin = "registry"
	// ImageFound: a service got it from a manager's engine, as after `docker build` on that machine.
	ImageFound ImageOrigin = "found"
)

// Image is the record of an image that the swarm has built, loaded or deployed. It does not say which nodes have the
// image. All names in it are in their short form, with a tag: redis:7.
type Image struct {
	// ID is the digest in its registry for an ImagePulled, and otherwise its ID in the engine that has made it.
	ID string `json:"ID"`
	Header
	Origin ImageOrigin `json:"Origin"`
	// Platform is empty for an image that a registry has for several.
	Platform ImagePlatform `json:"Platform,omitzero"`
	// NodeID is the manager that has last built, loaded or named it.
	NodeID string `json:"NodeID,omitempty"`
	// At is when that was, by that manager's clock.
	At time.Time `json:"At"`
	// Deployed is set once a service has got it since then.
	Deployed bool `json:"Deployed,omitempty"`
	// Digests are what its engine lists as its digests in registries, as NAME@DIGEST. Services are pinned to them. Some
	// engines make them up for built images.
	Digests []string `json:"Digests,omitempty"`
	// Names are the latest names that it has been given, even if they have moved on to other images.
	Names []string `json:"Names,omitempty"`
	// Tags are the names that mean this image, on all managers, with the time since when. No two records share one.
	Tags map[string]time.Time `json:"Tags,omitempty"`
	// Repositories are those in which a registry is known to have it.
	Repositories []string `json:"Repositories,omitempty"`
	// Builds are the builds of deploys that have resulted in it, by the name that their services run.
	Builds map[string]ImageBuild `json:"Builds,omitempty"`
}

// ImagePlatform is what an image runs on.
type ImagePlatform struct {
	OS           string `json:"OS"`
	Architecture string `json:"Architecture"`
	Variant      string `json:"Variant,omitempty"`
}

// ImageBuild is a build that a deploy has run.
type ImageBuild struct {
	Stack  string    `json:"Stack"`
	NodeID string    `json:"NodeID"`
	At     time.Time `json:"At"`
	// Inputs is a hash of the build's files and options. It is empty if the result depends on more than those and
	// Bases.
	Inputs string `json:"Inputs,omitempty"`
	// Bases are the digests of the images that the build started from, as far as a manager had them.
	Bases []string `json:"Bases,omitempty"`
}

// Kind implements Object.
func (i *Image) Kind() Kind { return KindImage }

// Key implements Object.
func (i *Image) Key() string { return i.ID }

// CloneObject implements Object.
func (i *Image) CloneObject() Object { return deepClone(i) }

// Images lists the records of all images.
func (v View) Images() []*Image { return list[*Image](v, KindImage, "") }

// Image returns the record of the image that a name means, or nil. The name is an ID, a tag, or a name with a digest.
func (v View) Image(name string) *Image {
	digest := name[strings.LastIndexByte(name, '@')+1:]
	if i := get[*Image](v, KindImage, digest); i != nil {
		return i
	}
	isPinned := strings.HasPrefix(digest, "sha256:")
	hasDigest := func(d string) bool { return strings.HasSuffix(d, "@"+digest) }
	for _, i := range v.Images() {
		if _, hasTag := i.Tags[name]; hasTag || (isPinned && slices.ContainsFunc(i.Digests, hasDigest)) {
			return i
		}
	}
	return nil
}

// ServiceImage is Image for the name in a service. If that is a tag that the swarm has not given, each node runs what
// it has or can pull, and the result is the record of the image that the tag meant when it was first deployed.
func (v View) ServiceImage(name string) *Image {
	if i := v.Image(name); i != nil {
		return i
	}
	for _, i := range v.Images() {
		if (i.Origin == ImagePulled || i.Origin == ImageFound) && slices.Contains(i.Names, name) {
			return i
		}
	}
	return nil
}

// RepositoryOf returns an image's name without its tag and digest.
func RepositoryOf(name string) string {
	name, _, _ = strings.Cut(name, "@")
	if colon := strings.LastIndexByte(name, ':'); colon > strings.LastIndexByte(name, '/') {
		return name[:colon]
	}
	return name
}

// InRegistry reports whether a registry is known to have the image in the repository of name. i may be nil.
func (i *Image) InRegistry(name string) bool {
	return i != nil && slices.Contains(i.Repositories, RepositoryOf(name))
}

// OnlyInSwarm reports whether the swarm has built or loaded the image in the repository of name, and no registry is
// known to have it there. i may be nil.
func (i *Image) OnlyInSwarm(name string) bool {
	if i == nil || i.Origin == ImagePulled || i.Origin == ImageFound || i.InRegistry(name) {
		return false
	}
	return slices.ContainsFunc(i.Names, func(own string) bool { return RepositoryOf(own) == RepositoryOf(name) })
}

// Unpushed is OnlyInSwarm for images that the swarm has built. No registry is asked for those, whereas a loaded image
// may have been saved from one.
func (i *Image) Unpushed(name string) bool { return i.OnlyInSwarm(name) && i.Origin != ImageLoaded }
