package service

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state/imagename"
)

// retryPauses are the pauses before a registry is asked again, for a command that would fail without its answer.
var retryPauses = []time.Duration{300 * time.Millisecond, time.Second}

// TagUser is a service whose image is about to be set to a tag.
type TagUser struct {
	Name string
	// Has is its current task spec, or nil if the service is new.
	Has *swarm.TaskSpec
	// Unchanged is set if the service was given the same tag before.
	Unchanged bool
	// WantsNewest is set if the user has asked for the image that the registry has now.
	WantsNewest bool
	// WithoutCheck says how the command can do without the registry's answer, as in "add --no-resolve-image".
	WithoutCheck string
	// IsCreatedAlone is set for `service create`. As with Docker, that goes on without a registry that cannot be
	// reached, because the nodes may have the image.
	IsCreatedAlone bool
}

func (u TagUser) String() string {
	if u.Name == "" {
		return "the service"
	}
	return "service " + u.Name
}

func (u TagUser) image() string { return imageOf(pointer.Value(u.Has)) }

// runs reports whether the service already has the image that a tag was resolved to.
func (u TagUser) runs(t *Tag) bool {
	id := t.Found.Descriptor.Digest.String()
	return strings.HasSuffix(u.image(), "@"+id) || imagename.IsUnique(u.image(), id)
}

// Choice is what a service gets for a tag.
type Choice struct {
	// Instead is the task spec whose image and platforms it takes. If that is nil, it gets the tag with whatever was
	// found.
	Instead *swarm.TaskSpec
	// Login replaces its stored login, which the registry refuses. It may be empty.
	Login string
}

// Choose decides what a service gets for the tag. It fails if the service might run an old image although the user
// expects a new one. Before that it asks the registry again, which updates t.
func (t *Tag) Choose(ctx context.Context, p *command.Program, node *client.Client, u TagUser) (Choice, error) {
	for attempt := 0; ; attempt++ {
		choice, isDecided, err := t.choose(ctx, p, node, u)
		if isDecided || err != nil {
			return choice, err
		}

		if t.isDenied() || attempt == len(retryPauses) {
			return Choice{}, t.uncheckedError(u)
		}
		if err := ctxtime.Sleep(ctx, retryPauses[attempt]); err != nil {
			return Choice{}, err
		}
		*t = *LookUpTag(ctx, p, node, t.Name, t.auth)
	}
}

// choose is one attempt of Choose. isDecided is false if the service cannot do without the registry's answer.
func (t *Tag) choose(
	ctx context.Context, p *command.Program, node *client.Client, u TagUser,
) (_ Choice, isDecided bool, _ error) {
	if t.Err == nil && (t.IsConfirmed() || t.inSwarm || !t.IsPulled()) {
		choice, err := t.chooseFound(ctx, node, u)
		return choice, true, err
	}
	if t.inSwarm && u.Unchanged {
		return Choice{Instead: u.Has}, true, nil
	}
	if t.inSwarm {
		return Choice{}, true, fmt.Errorf("%w, and %s may not pull it: build, load or pull it on a manager", t.Err, u)
	}

	// A stored login means a private image, which the user's own CI job may have just pushed.
	if u.WantsNewest || hasStoredLogin(ctx, node, t.Name, u) {
		return Choice{}, false, nil
	}
	if t.Err == nil {
		return Choice{}, true, nil // a manager has pulled it before
	}
	if u.Unchanged && strings.Contains(u.image(), "@") {
		fmt.Fprintf(p.Err, "warning: %s keeps its image (%s), as the tag %s was not checked: %s\n", u,
			shortDigest(u.image()), t.Name, t.Why())
	}
	if u.Unchanged {
		return Choice{Instead: u.Has}, true, nil
	}
	return t.chooseForNewTag(ctx, node, u)
}

// chooseForNewTag is choose for a service that has not had the tag, which could not be resolved.
func (t *Tag) chooseForNewTag(ctx context.Context, node *client.Client, u TagUser) (_ Choice, isDecided bool, _ error) {
	if t.isDenied() {
		return Choice{}, true, nil // the tasks fail with that cause, unless their nodes have the image
	}
	if u.Has != nil && !IsOfficial(t.Name) {
		return Choice{}, false, nil
	}

	other, err := lastPinned(ctx, node, t.Name)
	if other == nil {
		isOffline := u.IsCreatedAlone && !errdefs.IsConflict(t.Err)
		return Choice{}, IsOfficial(t.Name) || isOffline, err
	}
	if hasStoredLogin(ctx, node, t.Name, TagUser{Name: other.Spec.Name, Has: &other.Spec.TaskTemplate}) {
		return Choice{}, false, nil
	}
	return Choice{Instead: &other.Spec.TaskTemplate}, true, nil
}

// chooseFound is choose for a tag that was resolved, possibly only with the user's own login.
func (t *Tag) chooseFound(ctx context.Context, node *client.Client, u TagUser) (Choice, error) {
	if t.ownLogin != "" && hasStoredLogin(ctx, node, t.Name, u) {
		// The first request may only have met a busy registry, and a login that works must stay.
		if _, err := node.DistributionInspect(ctx, t.Name, ""); err != nil {
			return Choice{Login: t.ownLogin}, nil
		}
		return Choice{}, nil
	}

	if u.runs(t) {
		return Choice{}, nil
	}
	if t.needsLogin {
		return Choice{}, fmt.Errorf("the nodes cannot pull %s for %s without your login: run the command again with "+
			"--with-registry-auth\nNothing was changed", t.Name, u)
	}
	return Choice{}, CheckNotLost(t.Name, t.Found)
}

// isDenied reports whether the registry has answered that it does not have the image, or not for this user.
func (t *Tag) isDenied() bool {
	return errdefs.IsNotFound(t.Err) || errdefs.IsUnauthorized(t.Err) || errdefs.IsPermissionDenied(t.Err)
}

// Why returns the reason why no registry has confirmed the tag.
func (t *Tag) Why() string {
	if t.Err == nil {
		return output.OneLine(shortCause(t.Found.Descriptor.Annotations[api.AnnotationUnchecked]))
	}
	return output.OneLine(strings.TrimPrefix(t.Err.Error(), "Error response from daemon: "))
}

func (t *Tag) uncheckedError(u TagUser) error {
	return fmt.Errorf("the tag %s cannot be checked: %s\nNothing was changed, as %s might get an old image. Try again "+
		"later, or after `meshswarm login` if the login is refused. To go on without the registry, %s", t.Name, t.Why(),
		u, u.WithoutCheck)
}

// hasStoredLogin reports whether the swarm keeps a service's login for the repository of a tag.
func hasStoredLogin(ctx context.Context, node *client.Client, tag string, u TagUser) bool {
	if u.Has == nil {
		return false
	}
	known, err := api.New(node).KnownTag(ctx, tag)
	return err == nil && slices.Contains(known.WithLogin, u.Name)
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
