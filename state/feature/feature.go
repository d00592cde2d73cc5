// Package feature says from which level (state.Level) a swarm or a node supports each unreleased feature. Its table, in
// table.go, is the only place that knows these numbers. Other code asks for a feature by name:
//
//	if feature.Shields.At(view.Level()) {
//
// A row also lists the site options with which users ask for the feature. A label names its feature in state.Labels,
// and a route in api.Route. The API refuses all those below the row's level (agent/apiserver/features.go,
// agent/manager/validate/features.go), so they need no check of their own. The command learns the swarm's level from
// api.Client.Level.
package feature

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/containerd/errdefs"
)

// Feature is something that the last release would ignore, or handle wrongly.
type Feature struct {
	// Since is the first level with the feature.
	Since int
	// name is the subject of the refusal's sentence, in the singular. instead is what the user can do without
	// upgrading, if anything.
	name, instead string
	// class decides the refusal's HTTP status. The default is 400.
	class error

	SiteOptions []string
}

// String returns the feature's name for users.
func (f *Feature) String() string { return f.name }

// At reports whether a swarm or a program with this level supports the feature.
func (f *Feature) At(level int) bool { return level >= f.Since }

// Release names the first release with the feature, such as "meshswarm 0.8".
func (f *Feature) Release() string { return "meshswarm " + nextRelease }

// Check returns the feature's refusal if a swarm with this level lacks it.
func (f *Feature) Check(level int) error {
	if f.At(level) {
		return nil
	}
	return f.Refusal()
}

// Refusal returns the error for a swarm that lacks the feature.
func (f *Feature) Refusal() error { return f.RefusalOf(f.name) }

// RefusalOf is Refusal for the label, option or flag with which the user has asked for the feature.
func (f *Feature) RefusalOf(what string) error { return &refusal{f, what} }

type refusal struct {
	feature *Feature
	what    string
}

func (r *refusal) Error() string {
	text := fmt.Sprintf("%s needs %s on all nodes: upgrade them first (`meshswarm doctor` names them)", r.what,
		r.feature.Release())
	if r.feature.instead != "" {
		text += ", or " + r.feature.instead
	}
	return text
}

func (r *refusal) Unwrap() error { return cmp.Or[error](r.feature.class, errdefs.ErrInvalidArgument) }

// OfSiteOption returns the feature that has added an option to sites, or Base.
func OfSiteOption(name string) *Feature {
	for _, f := range table {
		if slices.Contains(f.SiteOptions, name) {
			return f
		}
	}
	return Base
}
