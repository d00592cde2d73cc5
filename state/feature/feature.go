// Package feature says from which level (state.Level) a swarm or a node supports each unreleased feature. Its table, in
// table.go, is the only place that knows these numbers. Other code asks for a feature by name:
//
//	if feature.Shields.At(view.Level()) {
//
// A row also lists the labels, site options and routes with which users ask for the feature. The API refuses those
// below the row's level (agent/apiserver/features.go, agent/manager/validate/features.go), so they need no check of
// their own. The command learns the swarm's level from api.Client.Level.
package feature

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
)

// Feature is something that the last release would ignore, or handle wrongly.
type Feature struct {
	level int
	// name is the subject of the refusal's sentence, in the singular. instead is what the user can do without
	// upgrading, if anything.
	name, instead string
	// class decides the refusal's HTTP status. The default is 400.
	class error

	// Labels are those of services, and Settings those of the swarm. An entry is KEY for any value, KEY=ITEM for an
	// item in a list with commas, or a prefix of keys that ends with a dot.
	Labels, Settings []string
	SiteOptions      []string
	// Routes need the feature in the whole swarm, and NodeRoutes only on the node that they name. An entry is a method
	// and the router's pattern.
	Routes, NodeRoutes []string
}

// String returns the feature's name for users.
func (f *Feature) String() string { return f.name }

// At reports whether a swarm or a program with this level supports the feature.
func (f *Feature) At(level int) bool { return level >= f.level }

// Level returns the first level with the feature.
func (f *Feature) Level() int { return f.level }

// Release names the first release with the feature, such as "meshswarm 0.7".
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

// All returns the rows of the table.
func All() []*Feature { return slices.Clone(table) }

// OfLabel returns the feature that a service's label asks for. Like the other lookups, it returns Base if the
// table has none.
func OfLabel(key, value string) *Feature {
	return find(func(f *Feature) bool { return hasLabel(f.Labels, key, value) })
}

// OfSetting returns the feature that a label of the swarm asks for.
func OfSetting(key, value string) *Feature {
	return find(func(f *Feature) bool { return hasLabel(f.Settings, key, value) })
}

// OfSiteOption returns the feature that has added an option to sites.
func OfSiteOption(name string) *Feature {
	return find(func(f *Feature) bool { return slices.Contains(f.SiteOptions, name) })
}

// OfRoute returns the feature that a route needs in the whole swarm.
func OfRoute(method, pattern string) *Feature {
	route := method + " " + pattern
	return find(func(f *Feature) bool { return slices.Contains(f.Routes, route) })
}

// OfNodeRoute returns the feature that a route needs on the node that it names.
func OfNodeRoute(method, pattern string) *Feature {
	route := method + " " + pattern
	return find(func(f *Feature) bool { return slices.Contains(f.NodeRoutes, route) })
}

func find(matches func(*Feature) bool) *Feature {
	if i := slices.IndexFunc(table, matches); i >= 0 {
		return table[i]
	}
	return Base
}

// hasLabel reports whether an entry matches a label. A label without a value asks for nothing.
func hasLabel(entries []string, key, value string) bool {
	return value != "" && slices.ContainsFunc(entries, func(entry string) bool {
		if strings.HasSuffix(entry, ".") {
			return strings.HasPrefix(key, entry)
		}
		wanted, item, hasItem := strings.Cut(entry, "=")
		if key != wanted {
			return false
		}
		return !hasItem || slices.Contains(strings.Fields(strings.ReplaceAll(value, ",", " ")), item)
	})
}
