package control

import (
	"slices"
	"strings"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/state"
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
