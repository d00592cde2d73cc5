package project

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
)

// followsBinds reports whether, after this deploy, a service runs only on nodes that have the sources of its bind
// mounts (state.HabitBinds).
func (a *adapter) followsBinds(s *compose.Service) bool {
	if _, given := s.Spec.Labels[state.LabelHabits]; given {
		return state.HabitBinds.In(s.Spec.Labels)
	}
	if old, exists := a.swarm.Deployed[s.Spec.Name]; exists {
		return state.HabitBinds.In(old.Labels)
	}
	return true
}

// reportRestrictions names the paths that keep services off some of their nodes.
func (a *adapter) reportRestrictions() {
	for i := range a.Services {
		if s := &a.Services[i]; a.followsBinds(s) {
			a.reportRestrictionsOf(s)
		}
	}
}

func (a *adapter) reportRestrictionsOf(s *compose.Service) {
	var candidates []*Node
	for i := range a.swarm.Nodes {
		if n := &a.swarm.Nodes[i]; n.Silent == nil && n.admits(&s.Spec) {
			candidates = append(candidates, n)
		}
	}
	left := slices.Clone(candidates)
	var paths []string
	for _, m := range state.RestrictingBinds(&s.Spec, s.Spec.TaskTemplate.ContainerSpec) {
		i := slices.IndexFunc(a.Binds, func(b compose.Bind) bool { return b.Service == s.Key && b.Target == m.Target })
		if i < 0 {
			continue
		}
		lacks := func(n *Node) bool { return !a.hasSource(n, s, m) }
		holders := slices.DeleteFunc(slices.Clone(candidates), lacks)
		if len(holders) == 0 || len(holders) == len(candidates) {
			continue // reportObstacles reports a path that no node has or creates
		}
		left = slices.DeleteFunc(left, lacks)
		paths = append(paths, a.Binds[i].Path)
		a.Conversions = append(a.Conversions, Conversion{
			Do: "limit", Path: a.Binds[i].Path, Known: a.swarm.deployedMount(s, m.Target).Type == mount.TypeBind,
			Text: fmt.Sprintf("service %s runs only on the nodes that have this path: %s", s.Key,
				nodeNames(holders)),
		})
	}
	if len(paths) > 0 && len(left) == 0 {
		a.Warnings = append(a.Warnings, fmt.Sprintf("%sservice %s: its tasks wait until one node has all of %s",
			a.At(s.Key, "volumes"), s.Key, strings.Join(paths, ", ")))
	}
}

// hasSource reports whether a node has the source of a mount. An empty directory that the deployed service has created
// only to read it does not count.
func (a *adapter) hasSource(n *Node, s *compose.Service, m mount.Mount) bool {
	deployed := a.swarm.deployedMount(s, m.Target)
	wasCreated := deployed.ReadOnly && pointer.Value(deployed.BindOptions).CreateMountpoint
	for source, found := range n.Paths {
		if path.Clean(source) == m.Source {
			return found.Exists && !(found.Empty && wasCreated)
		}
	}
	return false
}

// nodeNames lists the first few names of nodes.
func nodeNames(nodes []*Node) string {
	const named = 5
	var names []string
	for _, n := range nodes {
		names = append(names, n.name())
	}
	slices.Sort(names)
	if len(names) > named {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:named], ", "), len(names)-named)
	}
	return strings.Join(names, ", ")
}
