package control

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/internal/control/apierr"
	"github.com/meshswarm/meshswarm/agent/internal/control/validate"
	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/raft/state"
)

func errOnlyLabels(kind, name string) error {
	return apierr.Invalid("only updates to Labels are allowed: the name and the content of %s %s stay what they are",
		kind, name)
}

func matchContent(f filters.Args, id string, a swarm.Annotations) bool {
	return matchAny(f, "names", a.Name) && matchPrefix(f, "name", a.Name) && matchPrefix(f, "id", id) &&
		matchLabels(f, "label", a.Labels)
}

// contentInUse rejects the removal of a secret or config that is in use, or that a service would use again if its
// current update were rolled back.
func contentInUse(v state.View, o state.Content) error {
	if isDNSSecret(v, o) {
		return apierr.Invalid("secret '%s' is in use by the swarm's DNS provider: change that with `meshswarm swarm "+
			"update --dns-provider`", o.Annotations().Name)
	}
	var names []string
	for _, s := range v.Services() {
		if !visibleService(s) {
			continue
		}
		_, usedBySite := siteWith(s, o)
		usedByRollback := updating(s) && state.Uses(s.PreviousSpec, o.Kind(), o.Key())
		if usedBySite || state.Uses(&s.Spec, o.Kind(), o.Key()) || usedByRollback {
			names = append(names, s.Spec.Name)
		}
	}
	for _, s := range v.Services() {
		if visibleService(s) && v.SecretByName(s.Spec.Labels[state.LabelVolumeOffSite]) == o &&
			!slices.Contains(names, s.Spec.Name) {
			names = append(names, s.Spec.Name)
		}
	}
	for _, c := range v.ClusterVolumes() {
		if slices.ContainsFunc(c.Spec.Secrets, func(s volume.Secret) bool { return v.VolumeSecret(s.Secret) == o }) {
			return apierr.Invalid("%s '%s' is in use by volume %s", o.Kind(), o.Annotations().Name, c.Spec.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	services := "services"
	if len(names) == 1 {
		services = "service"
	}
	return apierr.Invalid("%s '%s' is in use by the following %s: %s",
		o.Kind(), o.Annotations().Name, services, strings.Join(names, ", "))
}

// updating reports whether a service's update is in progress or paused.
func updating(s *state.Service) bool {
	if s.UpdateStatus == nil {
		return false
	}
	switch s.UpdateStatus.State {
	case swarm.UpdateStateUpdating, swarm.UpdateStatePaused:
		return true
	}
	return false
}

func findContent(v state.View, k state.Kind, term string) (state.Content, error) {
	if k == state.KindSecret {
		return findSecret(v, term)
	}
	return findConfig(v, term)
}

// nextVersion returns a copy of an object with new content.
func nextVersion(old state.Content, id string, data []byte) (state.Content, error) {
	switch o := old.(type) {
	case *state.Secret:
		next := &state.Secret{ID: id, Spec: o.Clone().Spec}
		next.Spec.Data = data
		return next, validate.Secret(next.Spec)
	case *state.Config:
		next := &state.Config{ID: id, Spec: o.Clone().Spec}
		next.Spec.Data = data
		return next, validate.Config(next.Spec)
	}
	return nil, fmt.Errorf("%s has no versions", old.Kind())
}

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
	answer := ownapi.RotateResponse{ID: state.NewID(), Services: []string{}}
	err = r.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		old, err := findContent(v, k, r.object)
		if err != nil {
			return nil, err
		}
		name := old.Annotations().Name
		switch {
		case old.Line().Successor != "":
			return nil, apierr.Invalid("%s %s is an old version of %s: rotate that", k, name, old.Line().Name)
		case old.Line().Rotation != nil:
			return nil, apierr.Conflict("%s %s is being rotated: wait until its services are updated", k, name)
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
		answer.Previous = fmt.Sprintf("%.53s-%.10s", name, old.Key())
		retired := old.CloneObject().(state.Content)
		retired.Line().Successor, retired.Line().Name = answer.ID, name
		a := retired.Annotations()
		a.Labels = validate.Labels(a.Labels)
		if a.Labels[state.LabelVersionOf] == "" {
			a.Labels[state.LabelVersionOf] = name
		}
		a.Name = answer.Previous
		users := []state.Op{}
		answer.Services = []string{}
		for _, s := range v.Services() {
			if visibleService(s) && state.Uses(&s.Spec, k, old.Key()) {
				users = append(users, r.contentUpdate(s, k, old.Key(), answer.ID)...)
				answer.Services = append(answer.Services, s.ID)
			}
		}
		if k == state.KindSecret {
			users = append(users, state.ExchangeVolumeSecret(v, old.Key(), answer.ID)...)
		}
		next.Line().Rotation = &state.Rotation{From: old.Key(), Services: slices.Clone(answer.Services)}
		return append([]state.Op{specUpdateOp(retired), {Action: state.Create, Object: next}}, users...), nil
	})
	if errors.Is(err, state.ErrTooLarge) {
		err = apierr.Invalid("%s %s and its next version are too large to be changed in one step: create another %s "+
			"and update the services to it", k, r.object, k)
	}
	return answer, err
}

// contentUpdate returns the ops that switch a service from one version of a secret or config to another. It is a normal
// update, except that a job does not run again for it.
func (r request) contentUpdate(old *state.Service, k state.Kind, from, to string) []state.Op {
	s := old.Clone()
	state.Exchange(&s.Spec, k, from, to)
	ops := r.serviceUpdate(s, old, false)
	if state.ModeOf(s.Spec.Mode).Job() {
		s.JobStatus = old.Clone().JobStatus
	}
	return ops
}
