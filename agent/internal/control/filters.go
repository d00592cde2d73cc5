package control

import (
	"slices"
	"strings"

	"github.com/docker/docker/api/types/filters"
)

// set returns keys in the form that filters.Args.Validate takes.
func set(keys ...string) map[string]bool {
	out := make(map[string]bool, len(keys))
	for _, k := range keys {
		out[k] = true
	}
	return out
}

// matchPrefix reports whether one of the field's values is a prefix of a candidate. Without values, everything matches.
func matchPrefix(f filters.Args, field string, candidates ...string) bool {
	values := f.Get(field)
	if len(values) == 0 {
		return true
	}
	return slices.ContainsFunc(values, func(v string) bool {
		return slices.ContainsFunc(candidates, func(c string) bool { return strings.HasPrefix(c, v) })
	})
}

// matchAny reports whether the field has the value. Without values, everything matches.
func matchAny(f filters.Args, field, value string) bool {
	values := f.Get(field)
	return len(values) == 0 || slices.Contains(values, value)
}

// matchLabels reports whether the labels have every "key" or "key=value" of the field. An empty value matches any, as
// in Swarm.
func matchLabels(f filters.Args, field string, labels map[string]string) bool {
	for _, kv := range f.Get(field) {
		k, want, _ := strings.Cut(kv, "=")
		if have, ok := labels[k]; !ok || want != "" && want != have {
			return false
		}
	}
	return true
}
