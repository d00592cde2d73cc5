package validate

import (
	"fmt"
	"maps"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/feature"
	"github.com/meshswarm/meshswarm/state/label"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// use is a part of a spec that needs a feature.
type use struct {
	feature *feature.Feature
	// what names the part for the user. value only tells it from its earlier versions, and may be private.
	what, value string
	// route and option are set for a site, as in sitespec.SiteError.
	route, option string
}

// checkUses refuses the first use of a feature that the swarm lacks. It accepts the uses that the object already had:
// a manager of the last release has stored them, and they must not block other changes.
func checkUses(v state.View, uses, before []use) error {
	for _, u := range uses {
		if u.feature.At(v.Level()) || slices.Contains(before, u) {
			continue
		}

		err := u.feature.RefusalOf(u.what)
		if u.route == "" {
			return err
		}
		return &sitespec.SiteError{Route: u.route, Option: u.option, Err: fmt.Errorf("site %s: %w", u.route, err)}
	}
	return nil
}

// ServiceFeatures refuses the labels and site options that a node or manager of the last release would get wrong. old
// is nil for a new service.
func ServiceFeatures(v state.View, s, old *state.Service) error {
	var before []use
	if old != nil {
		before = serviceUses(&old.Spec)
	}
	return checkUses(v, serviceUses(&s.Spec), before)
}

// SwarmFeatures is ServiceFeatures for the next labels of the swarm.
func SwarmFeatures(v state.View, labels map[string]string) error {
	before := labelUses(label.Swarm, v.Cluster().Spec.Labels)
	return checkUses(v, labelUses(label.Swarm, labels), before)
}

func serviceUses(s *swarm.ServiceSpec) []use {
	uses := labelUses(label.Service, s.Labels)
	if c := s.TaskTemplate.ContainerSpec; c != nil {
		uses = append(uses, labelUses(label.Container, c.Labels)...)
	}

	for _, site := range state.SitesOf(s.Labels) {
		for _, option := range site.Options() {
			uses = append(uses, use{
				feature: feature.OfSiteOption(option), what: "the option " + option, value: site.String(),
				route: site.Route(), option: option,
			})
		}
	}
	return uses
}

func labelUses(on label.Objects, labels map[string]string) (uses []use) {
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		row := state.Labels.Of(key)
		if !row.IsOn(on) {
			continue
		}
		for _, f := range row.Features(labels[key]) {
			uses = append(uses, use{feature: f, what: fmt.Sprintf("%s (label %s)", f, key), value: labels[key]})
		}
	}
	return uses
}
