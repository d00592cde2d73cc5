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

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/image"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/internal/stackimage"
)

// Tag is a manager's answer to the question which image a tag refers to.
type Tag struct {
	Name  string
	Found registry.DistributionInspect
	// Err is why nothing was found. It is a conflict if the registry may have a newer image than the nodes.
	Err error
	// needsLogin is set if only the user's login found the image, and the nodes have no other way to get it.
	needsLogin bool
}

// LookUpTag asks a manager which image a tag refers to. auth is the login that the services will store, or "". Without
// auth, the manager uses the logins that the swarm has stored. If those fail, the user's login is tried, but not
// stored.
func LookUpTag(ctx context.Context, p *command.Program, node *client.Client, name, auth string) *Tag {
	t := &Tag{Name: name}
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
	if err != nil || found.Descriptor.Annotations[ownapi.AnnotationUnchecked] != "" {
		return t
	}
	// A manager answers for a digest if it has the image, or can pull it.
	_, err = node.DistributionInspect(ctx, name+"@"+found.Descriptor.Digest.String(), "")
	return &Tag{Name: name, Found: found, needsLogin: err != nil}
}

// TagUser is a service whose image is about to be set to a tag.
type TagUser struct {
	Name string
	// Has is its current task spec, or nil if the service is new.
	Has *swarm.TaskSpec
	// Unchanged is set if the service was given the same tag before.
	Unchanged bool
}

func (u TagUser) String() string {
	if u.Name == "" {
		return "the service"
	}
	return "service " + u.Name
}

func (u TagUser) image() string { return imageOf(command.ValueOf(u.Has)) }

// runs reports whether the service has an image already.
func (u TagUser) runs(i registry.DistributionInspect) bool {
	id := i.Descriptor.Digest.String()
	return strings.HasSuffix(u.image(), "@"+id) || stackimage.IsUnique(u.image(), id)
}

// IsLost reports whether a manager's answer is about a build that no node has which is up.
func IsLost(i registry.DistributionInspect) bool {
	return i.Descriptor.Annotations[ownapi.AnnotationLost] != ""
}

// CheckNotLost refuses a tag whose newest build cannot be had, because an older one would look like a success.
func CheckNotLost(tag string, i registry.DistributionInspect) error {
	if !IsLost(i) {
		return nil
	}
	return fmt.Errorf("the newest image %s is only on node %s, which is down: build or load it again, or start that "+
		"node\nNothing was changed", tag, i.Descriptor.Annotations[ownapi.AnnotationLost])
}

func imageOf(t swarm.TaskSpec) string { return command.ValueOf(t.ContainerSpec).Image }

// Substitute decides what a service runs if the tag could not be resolved, or resolves to an image that the nodes
// cannot pull, and warns the user. It returns the task spec whose image and platforms the service should use, or nil to
// use the tag with whatever was found. It refuses to change an existing service to a tag under which the nodes may have
// an old image.
func (t *Tag) Substitute(ctx context.Context, p *command.Program, node *client.Client,
	u TagUser) (*swarm.TaskSpec, error) {
	if t.Err == nil && u.runs(t.Found) {
		return t.substituteForLogin(p, u), nil
	}
	if t.Err == nil {
		return t.substituteForLogin(p, u), CheckNotLost(t.Name, t.Found)
	}
	why := output.OneLine(strings.TrimPrefix(t.Err.Error(), "Error response from daemon: "))
	if u.Unchanged {
		const remedy = "If the tag has moved, try again later; if the login is refused, run `meshswarm login`, and " +
			"add --with-registry-auth"
		fmt.Fprintf(p.Err, "warning: %s keeps its image (%s), as the tag %s was not checked: %s\n%s\n", u,
			shortDigest(u.image()), t.Name, why, remedy)
		return u.Has, nil
	}
	if u.Has != nil && !IsOfficial(t.Name) {
		return nil, fmt.Errorf("%w\nNothing was changed, as %s might get an old image. Try again later, or after "+
			"`meshswarm login` if the login is refused; or name the image with its digest", t.Err, u)
	}
	other, err := lastPinned(ctx, node, t.Name)
	if err != nil {
		return nil, err
	}
	if other == nil {
		fmt.Fprintf(p.Err, "warning: the tag %s was not checked, so %s runs the image that the nodes have or can "+
			"pull under that name, which may be an old one: %s\n", t.Name, u, why)
		return nil, nil
	}
	fmt.Fprintf(p.Err, "warning: %s gets the image of service %s (%s), as the tag %s was not checked: %s\n", u,
		other.Spec.Name, shortDigest(imageOf(other.Spec.TaskTemplate)), t.Name, why)
	return &other.Spec.TaskTemplate, nil
}

// substituteForLogin is Substitute for a tag that was resolved, possibly only with the user's own login.
func (t *Tag) substituteForLogin(p *command.Program, u TagUser) *swarm.TaskSpec {
	const remedy = "run the command again with --with-registry-auth"
	pinned := t.Name + "@" + t.Found.Descriptor.Digest.String()
	if !t.needsLogin || shortDigest(u.image()) == shortDigest(pinned) {
		return nil
	}
	if u.Unchanged {
		fmt.Fprintf(p.Err, "warning: %s keeps its image (%s), although %s is now %s, as the nodes cannot pull that "+
			"without your login: %s\n", u, shortDigest(u.image()), t.Name, shortDigest(pinned), remedy)
		return u.Has
	}
	fmt.Fprintf(p.Err, "warning: the nodes cannot pull %s for %s without your login: %s\n", t.Name, u, remedy)
	return nil
}

// lastPinned returns the most recently updated service that is pinned to an image of a tag, or nil.
func lastPinned(ctx context.Context, node *client.Client, tag string) (last *swarm.Service, _ error) {
	services, err := node.ServiceList(ctx, swarm.ServiceListOptions{})
	for i, s := range services {
		if IsPinnedTo(s.Spec.TaskTemplate, tag) && (last == nil || s.UpdatedAt.After(last.UpdatedAt)) {
			last = &services[i]
		}
	}
	return last, err
}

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
	platforms := command.ValueOf(from.Placement).Platforms
	if len(platforms) > 0 && len(command.ValueOf(t.Placement).Platforms) == 0 {
		t.Placement = new(command.ValueOf(t.Placement))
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
