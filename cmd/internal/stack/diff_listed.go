package stack

import (
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/deploy"
	"github.com/meshswarm/meshswarm/internal/ownapi/allowlist"
)

// listedDiff is deploy.Diff for the dashboard. A change keeps its values only if the allowlist has them.
func listedDiff(have, want swarm.ServiceSpec) []string {
	listed := func(s swarm.ServiceSpec) swarm.ServiceSpec {
		return allowlist.Copy(allowlist.Service, swarm.Service{Spec: s}).Spec
	}
	diff, visible := deploy.Diff(have, want), deploy.Diff(listed(have), listed(want))
	for i, change := range diff {
		if strings.Contains(change, " → ") && !slices.Contains(visible, change) {
			diff[i], _, _ = strings.Cut(change, " ")
		}
	}
	return diff
}
