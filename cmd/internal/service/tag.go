package service

import (
	"context"
	"fmt"
	"path"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/image"
	"github.com/meshswarm/meshswarm/internal/pointer"
)

// Tag is a manager's answer to the question which image a tag refers to.
type Tag struct {
	Name  string
	Found registry.DistributionInspect
	// Err is why nothing was found. It is a conflict if the registry may have a newer image than the nodes.
	Err error

	// auth is the argument of LookUpTag. inSwarm is set instead if no registry may be asked.
	auth    string
	inSwarm bool
	// ownLogin is the user's login, if only that has found the image. needsLogin is set if the nodes then have no other
	// way to get it.
	ownLogin   string
	needsLogin bool
}

func (t *Tag) has(annotation string) bool { return t.Found.Descriptor.Annotations[annotation] != "" }

// IsConfirmed reports whether the image is the one that a registry has for the tag now.
func (t *Tag) IsConfirmed() bool {
	return t.Err == nil && !t.inSwarm && !t.has(api.AnnotationUnchecked)
}

// IsUnpushed reports whether the swarm has built the image, and no registry is known to have it.
func (t *Tag) IsUnpushed() bool { return t.has(api.AnnotationUnpushed) }

// IsPulled reports whether the image has come from a registry.
func (t *Tag) IsPulled() bool {
	return t.Err == nil && t.Found.Descriptor.MediaType != api.MediaTypeLocal
}

// LookUpTag asks a manager which image a tag refers to. auth is the login that the services will store, or "". Without
// auth, the manager uses the logins that the swarm has stored. If those fail, the user's login is tried.
func LookUpTag(ctx context.Context, p *command.Program, node *client.Client, name, auth string) *Tag {
	t := &Tag{Name: name, auth: auth}
	t.Found, t.Err = node.DistributionInspect(ctx, name, auth)
	forDashboard := p.Manager != nil // the dashboard must not use the user's saved logins
	if auth != "" || forDashboard || !errdefs.IsConflict(t.Err) {
		return t
	}
	login := image.SavedLogin(name)
	if login == "" {
		return t
	}
	found, err := node.DistributionInspect(ctx, name, login)
	if err != nil || found.Descriptor.Annotations[api.AnnotationUnchecked] != "" {
		return t
	}
	// A manager answers for a digest if it has the image, or can pull it.
	_, err = node.DistributionInspect(ctx, name+"@"+found.Descriptor.Digest.String(), "")
	return &Tag{Name: name, Found: found, ownLogin: login, needsLogin: err != nil}
}

// LookUpInSwarm asks a manager which of the swarm's own images a name refers to.
func LookUpInSwarm(ctx context.Context, node *client.Client, name string) *Tag {
	known, err := api.New(node).KnownTag(ctx, name)
	return KnownInSwarm(name, known, err)
}

// KnownInSwarm returns the Tag for the result of api.Client.KnownTag.
func KnownInSwarm(name string, known api.KnownTag, err error) *Tag {
	if known.Image != nil {
		return SwarmsTag(name, *known.Image)
	}

	if err == nil {
		err = errdefs.ErrNotFound.WithMessage("no manager has the image " + name)
	}
	return &Tag{Name: name, Err: err, inSwarm: true}
}

// SwarmsTag returns the answer for an image that a manager has described without a registry.
func SwarmsTag(name string, found registry.DistributionInspect) *Tag {
	return &Tag{Name: name, Found: found, inSwarm: true}
}

// IsLost reports whether a manager's answer is about a build that no node has which is up.
func IsLost(i registry.DistributionInspect) bool {
	return i.Descriptor.Annotations[api.AnnotationLost] != ""
}

// CheckNotLost refuses a tag whose newest build cannot be had, because an older one would look like a success.
func CheckNotLost(tag string, i registry.DistributionInspect) error {
	if !IsLost(i) {
		return nil
	}
	return fmt.Errorf("the newest image %s is only on node %s, which is down: build or load it again, or start that "+
		"node\nNothing was changed", tag, i.Descriptor.Annotations[api.AnnotationLost])
}

func imageOf(t swarm.TaskSpec) string { return pointer.Value(t.ContainerSpec).Image }

// IsPinnedTo reports whether a task's image is a tag with a digest.
func IsPinnedTo(t swarm.TaskSpec, tag string) bool {
	name, _, pinned := strings.Cut(imageOf(t), "@")
	// In app@sha256:…, the missing tag does not mean latest.
	tagged := strings.Contains(path.Base(name), ":")
	return pinned && tagged && sameTag(name, tag)
}

func hasTag(t swarm.TaskSpec, tag string) bool { return IsPinnedTo(t, tag) || sameTag(imageOf(t), tag) }

func sameTag(a, b string) bool {
	first, err := reference.ParseDockerRef(a)
	if err != nil {
		return false
	}
	second, err := reference.ParseDockerRef(b)
	return err == nil && first.String() == second.String()
}

// TakeImage gives a task the image of another one, and its platforms unless the task has its own.
func TakeImage(t, from *swarm.TaskSpec) {
	t.ContainerSpec.Image = imageOf(*from)
	platforms := pointer.Value(from.Placement).Platforms
	if len(platforms) > 0 && len(pointer.Value(t.Placement).Platforms) == 0 {
		t.Placement = new(pointer.Value(t.Placement))
		t.Placement.Platforms = platforms
	}
}

// shortDigest returns the beginning of an image's digest, or its name if it has none.
func shortDigest(name string) string {
	if _, digest, pinned := strings.Cut(name, "@sha256:"); pinned {
		return fmt.Sprintf("%.12s", digest)
	}
	return name
}

// IsOfficial reports whether an image is a Docker Official Image. The user cannot have just pushed a new version of
// such an image, so an unchecked tag is less of a risk.
func IsOfficial(name string) bool {
	named, err := reference.ParseNormalizedNamed(name)
	return err == nil && !strings.Contains(reference.FamiliarName(named), "/")
}
