package stack

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/allowlist"
	"github.com/meshswarm/meshswarm/agent/deploy"
)

// listedDiff is deploy.Diff for the dashboard. A change keeps its values only if the allowlist lets the dashboard show
// them.
func listedDiff(have, want swarm.ServiceSpec) []string {
	listed := func(s swarm.ServiceSpec) swarm.ServiceSpec {
		return allowlist.Copy(allowlist.Service, swarm.Service{Spec: s}).Spec
	}
	visible := deploy.Differences(listed(have), listed(want))
	var texts []string
	for _, d := range deploy.Differences(have, want) {
		if !slices.Contains(visible, d) {
			d.Values = ""
		}
		texts = append(texts, d.String())
	}
	return texts
}
