package project

import (
	"fmt"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/internal/enginegap"
	"github.com/meshswarm/meshswarm/raft/state"
)

// noOption is the kind of obstacle of an option that a node's engine lacks. Its name is the enginegap.Gap.
const noOption state.ObstacleKind = "option"

// describedObstacles returns the obstacles of a task that the node's description shows. They are known even while the
// node does not answer.
func (n *Node) describedObstacles(t swarm.TaskSpec) (all []state.Obstacle) {
	for _, l := range state.LimitsOf(t.Resources) {
		if !state.CanLimit(&n.Description, l) {
			all = append(all, state.Obstacle{Kind: state.LacksLimit, Name: string(l)})
		}
	}
	for _, gap := range enginegap.Excluding(t.ContainerSpec) {
		if gap.In(&n.Description) {
			all = append(all, state.Obstacle{Kind: noOption, Name: string(gap)})
		}
	}
	return all
}

// describeGap is describe for an option that the engines lack.
func (a *adapter) describeGap(s *compose.Service, gap enginegap.Gap, who string) string {
	at, remedy := a.At(s.Key, "healthcheck.start_interval", "healthcheck"), "remove start_interval"
	if gap == enginegap.Subpath {
		at, remedy = a.At(s.Key, "volumes"), "remove subpath"
		mounts := s.Spec.TaskTemplate.ContainerSpec.Mounts
		m := mounts[slices.IndexFunc(mounts, enginegap.NeedsSubpath)]
		for _, b := range a.Binds {
			if root := state.ProjectPath(m); b.Service == s.Key && b.Target == m.Target && root != "" {
				at = b.At
				remedy = fmt.Sprintf("%s is a part of the volume for %s, so move it elsewhere", b.Path, root)
			}
		}
	}
	return fmt.Sprintf("%sservice %s: %s supports %s: %s, or use a node with %s", at, s.Key, who, gap.Option(), remedy,
		gap.Engines())
}
