package stack

import (
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/image"
)

// A checkout without a build's context uses the newest build. For one that has built the image itself, a missing
// context is a mistake, which would deploy old code. So the stack's record says which checkout builds which service.

// builderPrefix begins the entries in a stack's record for the services that a checkout builds.
func builderPrefix(origin string) string { return "$" + hashOfNote(origin) + "-" }

func (o *Options) builderEntry(s *compose.Service) string {
	return builderPrefix(o.origin) + hashOfNote(s.Key)
}

// hasLostContext reports whether this checkout has built the image of a service, and cannot any more.
func (o *Options) hasLostContext(s *compose.Service) bool {
	return !o.Sealed && slices.Contains(o.known, o.builderEntry(s)) && !image.HasContext(s.Build)
}

// recordBuilder notes whether this checkout builds a service. A deploy that is accepted without the context, as with
// --no-build, ends that.
func (o *Options) recordBuilder(s *compose.Service) {
	entry := o.builderEntry(s)
	switch {
	case o.builds(s):
		o.applying = append(o.applying, entry)
	case o.hasLostContext(s):
		o.known = slices.DeleteFunc(slices.Clone(o.known), func(known string) bool { return known == entry })
	}
}

// keepBuilders carries over the entries of this checkout, and of the others that are still in the stack's history.
func (plan *stackPlan) keepBuilders() {
	prefixes := []string{builderPrefix(plan.o.origin)}
	for _, d := range plan.history {
		prefixes = append(prefixes, builderPrefix(d.Origin))
	}

	for _, entry := range plan.o.known {
		if slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(entry, prefix) }) {
			plan.o.applying = append(plan.o.applying, entry)
		}
	}
}
