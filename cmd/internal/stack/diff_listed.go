package stack

import (
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/ownapi/allowlist"
)

// listedDiff is diffSpecs for the dashboard. A change keeps its values only if the allowlist has them.
func listedDiff(have, want swarm.ServiceSpec, names map[string]string) specDiff {
	listed := func(s swarm.ServiceSpec) swarm.ServiceSpec {
		return allowlist.Copy(allowlist.Service, swarm.Service{Spec: s}).Spec
	}
	diff, visible := diffSpecs(have, want, names), diffSpecs(listed(have), listed(want), names)
	for i, change := range diff.fields {
		if strings.Contains(change, " → ") && !slices.Contains(visible.fields, change) {
			diff.fields[i], _, _ = strings.Cut(change, " ")
		}
	}
	return diff
}
