package control

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/state"
)

func (r request) rotateSecret() (any, error) { return r.rotateContent(state.KindSecret) }

func (r request) rotateConfig() (any, error) { return r.rotateContent(state.KindConfig) }

// rotateContent replaces the content of a secret or config. Since content is immutable, this creates another object,
// which takes over the name, and updates all services that use the old one. The leader watches their updates (sched,
// rotation.go).
func (r request) rotateContent(k state.Kind) (any, error) {
	data, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}

	answer := api.RotateResponse{ID: state.NewID()}
	err = r.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		old, err := findRotatable(v, k, r.object)
		if err != nil {
			return nil, err
		}
		if err := checkRotatedUsers(v, old, data); err != nil {
			return nil, err
		}
		if err := checkRotatedDNSSecret(v, old, data); err != nil {
			return nil, err
		}

		next, err := nextVersion(old, answer.ID, data)
		if err != nil {
			return nil, err
		}
		retired := retiredVersion(old, next)

		// A rotation that has not ended is superseded. A failure returns to the version before both.
		rotation := &state.Rotation{From: old.Key(), Services: []string{}}
		if unfinished := old.Line().Rotation; unfinished != nil {
			rotation.From = unfinished.From
		}
		next.Line().Rotation = rotation

		ops := []state.Op{specUpdateOp(retired), {Action: state.Create, Object: next}}
		replaced := append(retiredVersions(v, old), old)
		for _, s := range v.Services() {
			isUsed := func(c state.Content) bool { return state.Uses(&s.Spec, k, c.Key()) }
			if visibleService(s) && slices.ContainsFunc(replaced, isUsed) {
				ops = append(ops, r.contentUpdate(v, s, replaced, next)...)
				rotation.Services = append(rotation.Services, s.ID)
			}
		}
		if k == state.KindSecret {
			ops = append(ops, state.ExchangeVolumeSecret(v, old.Key(), answer.ID)...)
		}
		ops = append(ops, state.RememberRotated(v, old)...)

		answer.Previous = retired.Annotations().Name
		answer.Services = slices.Clone(rotation.Services)
		return ops, nil
	})
	if errors.Is(err, state.ErrTooLarge) {
		err = apierr.Invalid("%s %s and its next version are too large to be changed in one step: create another %s "+
			"and update the services to it", k, r.object, k)
	}
	return answer, err
}

// findRotatable returns the version that a rotation replaces. A retired version stands for the one that has its name
// now, unless that was removed.
func findRotatable(v state.View, k state.Kind, term string) (state.Content, error) {
	found, err := findContent(v, k, term)
	if err != nil || found.Line().Successor == "" {
		return found, err
	}

	for _, c := range v.Contents(k) {
		if c.Annotations().Name == found.Line().Name {
			return c, nil
		}
	}
	return found, nil
}

// nextVersion returns a copy of an object with new content, and with the name that the object had before any rotation.
func nextVersion(old state.Content, id string, data []byte) (state.Content, error) {
	name := cmp.Or(old.Line().Name, old.Annotations().Name)
	rename := func(a *swarm.Annotations) {
		a.Name = name
		if a.Labels[state.LabelVersionOf] == name {
			delete(a.Labels, state.LabelVersionOf)
		}
	}

	switch o := old.(type) {
	case *state.Secret:
		next := &state.Secret{ID: id, Spec: o.Clone().Spec}
		next.Spec.Data = data
		rename(next.Annotations())
		return next, validate.Secret(next.Spec)
	case *state.Config:
		next := &state.Config{ID: id, Spec: o.Clone().Spec}
		next.Spec.Data = data
		rename(next.Annotations())
		return next, validate.Config(next.Spec)
	}
	return nil, fmt.Errorf("%s has no versions", old.Kind())
}

// retiredVersion returns what becomes of an object whose name the next version takes over.
func retiredVersion(old, next state.Content) state.Content {
	name := next.Annotations().Name
	retired := old.CloneObject().(state.Content)
	*retired.Line() = state.Lineage{Successor: next.Key(), Name: name}

	a := retired.Annotations()
	a.Name = fmt.Sprintf("%.53s-%.10s", name, old.Key())
	a.Labels = validate.Labels(a.Labels)
	if a.Labels[state.LabelVersionOf] == "" {
		a.Labels[state.LabelVersionOf] = name
	}
	return retired
}

// retiredVersions returns the versions of a secret or config that earlier rotations have replaced. A service may have
// been rolled back to one.
func retiredVersions(v state.View, of state.Content) (retired []state.Content) {
	for _, c := range v.Contents(of.Kind()) {
		if c.Line().Successor != "" && state.NameOfContent(c) == state.NameOfContent(of) {
			retired = append(retired, c)
		}
	}
	return retired
}

// contentUpdate returns the ops that switch a service from some versions of a secret or config to the next. It is a
// normal update, except that neither a job nor a command that has finished runs again for it.
func (r request) contentUpdate(
	v state.View, old *state.Service, replaced []state.Content, next state.Content,
) []state.Op {
	s := old.Clone()
	for _, c := range replaced {
		state.Exchange(&s.Spec, c.Kind(), c.Key(), next.Key())
	}

	// The spec may have had a retired version's own name.
	for _, ref := range s.Spec.TaskTemplate.ContainerSpec.Secrets {
		if ref.SecretID == next.Key() {
			ref.SecretName = next.Annotations().Name
		}
	}
	for _, ref := range s.Spec.TaskTemplate.ContainerSpec.Configs {
		if ref.ConfigID == next.Key() {
			ref.ConfigName = next.Annotations().Name
		}
	}

	ops := r.serviceUpdate(s, old, false)
	if state.ModeOf(s.Spec.Mode).Job() {
		s.JobStatus = old.Clone().JobStatus
	}
	return append(ops, v.KeepFinished(old, s)...)
}

// wasRotated reports whether a rotation has replaced the content that the client sends. It answers the same callers as
// compareSecret: admins, and the deployers of the stack.
func (r request) wasRotated() (any, error) {
	if r.scope != nil && !r.scope.HasStack(r.object) {
		return nil, apierr.Forbidden("stack %s is not one of your stacks", r.object)
	}

	query := r.URL.Query()
	name := state.ContentName{Kind: state.Kind(query.Get("kind")), Stack: r.object, Name: query.Get("of")}
	data, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}

	c := r.view.Cluster()
	return api.SecretComparison{Same: c != nil && c.Rotated.Has(name, data)}, nil
}
