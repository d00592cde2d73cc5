package dispatch

import (
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/state"
)

// mergeMachinePaths returns what to store of a node's report. A node reports only the paths of its present tasks, so a
// stored path stays for as long as a service mounts it: its stack may be stopped, or the node may have just started.
func mergeMachinePaths(v state.View, stored, reported []state.MachinePath) []state.MachinePath {
	merged := slices.Clone(reported)
	isReported := map[string]bool{}
	for _, p := range reported {
		isReported[p.Path] = true
	}
	for _, p := range stored {
		if !isReported[p.Path] && len(merged) < state.MaxVolumes && isMounted(v, p.Path) {
			merged = append(merged, p)
		}
	}

	slices.SortFunc(merged, func(a, b state.MachinePath) int { return strings.Compare(a.Path, b.Path) })
	if slices.Equal(merged, stored) {
		return stored
	}
	return merged
}

// isMounted reports whether a service may mount a path. A source with a template stands for all that begin like it.
func isMounted(v state.View, at string) bool {
	for _, s := range v.Services() {
		for _, m := range state.Binds(s.Spec.TaskTemplate.ContainerSpec) {
			prefix, _, hasTemplate := strings.Cut(m.Source, "{{")
			if m.Source == at || (hasTemplate && strings.HasPrefix(at, prefix)) {
				return true
			}
		}
	}
	return false
}
