package project

import (
	"fmt"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/state"
)

// noOption is the kind of obstacle of an option that a node's engine lacks. Its name is the state.MissingOption.
const noOption state.ObstacleKind = "option"

// describedObstacles returns the obstacles of a task that the node's description shows. They are known even while the
// node does not answer.
func (n *Node) describedObstacles(t swarm.TaskSpec) (all []state.Obstacle) {
	for _, l := range state.LimitsOf(t.Resources) {
		if !state.CanLimit(&n.Description, l) {
			all = append(all, state.Obstacle{Kind: state.LacksLimit, Name: string(l)})
		}
	}
	for _, gap := range state.OptionsNeeded(t.ContainerSpec) {
		if gap.In(&n.Description) {
			all = append(all, state.Obstacle{Kind: noOption, Name: string(gap)})
		}
	}
	return all
}

// lacksSubpaths reports whether the engine of some node cannot mount a part of a volume.
func (s *Swarm) lacksSubpaths() bool {
	return slices.ContainsFunc(s.Nodes, func(n Node) bool { return state.MissingSubpath.In(&n.Description) })
}

// ignoredKeys are the keys of the limits for which state.IsDispensable holds.
var ignoredKeys = map[state.Limit]string{
	state.LimitUlimits: "ulimits", state.LimitSwap: "memswap_limit", state.LimitSwappiness: "mem_swappiness",
}

// warnOfIgnored warns of the options that a service may run without. The managers do so, too, but know no line.
func (a *adapter) warnOfIgnored(s *compose.Service) {
	var options, keys []string
	for _, n := range a.swarm.Nodes {
		if !n.admits(&s.Spec) {
			continue
		}
		_, ignored := state.EffectiveSpec(state.TaskSpecOf(&s.Spec), &n.Description)
		options = append(options, ignored...)
		if slices.ContainsFunc(ignored, state.IsLogDetail) {
			keys = append(keys, "logging")
		}
		for limit, key := range ignoredKeys {
			if !state.CanLimit(&n.Description, limit) {
				keys = append(keys, key)
			}
		}
	}
	if !slices.ContainsFunc(options, state.IsDispensable) {
		return
	}
	slices.Sort(options)
	slices.Sort(keys)
	a.Warnings = append(a.Warnings, a.At(s.Key, keys...)+state.IgnoredWarning(s.Spec.Name, slices.Compact(options)))
}

// describeGap is describe for an option that the engines lack.
func (a *adapter) describeGap(s *compose.Service, gap state.MissingOption, who string) string {
	at, remedy := a.At(s.Key, "healthcheck.start_interval", "healthcheck"), "remove start_interval"
	if gap == state.MissingSubpath {
		at, remedy = a.At(s.Key, "volumes"), "remove subpath"
		mounts := s.Spec.TaskTemplate.ContainerSpec.Mounts
		m := mounts[slices.IndexFunc(mounts, state.NeedsSubpath)]
		for _, b := range a.Binds {
			if b.Service == s.Key && b.Target == m.Target && state.ProjectPath(m) != "" {
				at = b.At
				remedy = a.separateRemedy(b, m.Source)
			}
		}
	}
	return fmt.Sprintf("%sservice %s: %s supports %s: %s, or use a node with %s", at, s.Key, who, gap.Option(), remedy,
		gap.Engines())
}

// separateRemedy says how a path in another path's volume gets one of its own. Both have to be on the same node.
func (a *adapter) separateRemedy(b compose.Bind, outer string) string {
	args := a.volumeName(b.Path)
	if node := a.swarm.volumeNodes[outer]; node != "" {
		args = "--node " + node + " " + args
	}
	return fmt.Sprintf("%s is a part of volume %s, so give it an empty volume of its own with `meshswarm volume "+
		"create %s`, which hides the files that it has now", b.Path, outer, args)
}
