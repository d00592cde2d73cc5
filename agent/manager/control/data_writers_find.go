package control

import (
	"fmt"
	"path"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/agent/manager/access/scope"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/sched/constraint"
	"github.com/meshswarm/meshswarm/state"
)

// This file finds the data that two stacks would write to.

// writer is a service of a stack, with one of the volumes or paths that it writes to.
type writer struct {
	spec *swarm.ServiceSpec
	// name is the volume's name, or the path, without templates.
	name string
}

func (w writer) stack() string { return w.spec.Labels[state.LabelStack] }

// sharedData is data of one stack, to which a second stack would write.
type sharedData struct{ first, second writer }

// String describes it to the user of the second stack.
func (s sharedData) String() string {
	what := s.second.name
	if !path.IsAbs(what) {
		what = "volume " + what
	}
	theirs := "it"
	if s.first.name != s.second.name {
		theirs = s.first.name
	}
	if !deploy.Overlap(s.first.name, s.second.name) {
		theirs += ", which a symbolic link makes the same place"
	}

	return fmt.Sprintf("service %s: it mounts %s for writing, and service %s of stack %s writes to %s",
		s.second.spec.Name, what, s.first.spec.Name, s.first.stack(), theirs)
}

// ownData returns the volumes and paths on the nodes' own disks to which a service writes.
func ownData(spec *swarm.ServiceSpec) (names []string) {
	for _, d := range deploy.WrittenData(spec) {
		if d.Kind != state.DataShared {
			names = append(names, d.Name)
		}
	}
	return names
}

// writersOf leaves out the services that are in no stack.
func writersOf(specs []*swarm.ServiceSpec) (all []writer) {
	for _, spec := range specs {
		if spec.Labels[state.LabelStack] == "" {
			continue
		}
		for _, name := range ownData(spec) {
			all = append(all, writer{spec, name})
		}
	}
	return all
}

// findShared returns the data of other stacks to which specs would write, and their own stack does not write yet. It
// has one entry for each service, mount and other stack.
func findShared(v state.View, links pathLinks, specs []*swarm.ServiceSpec) (shared []sharedData) {
	wanted := writersOf(specs)
	if len(wanted) == 0 {
		return nil
	}
	present := writersOf(scope.ClaimedSpecs(v))
	places := writerPlaces{view: v, inventory: state.NewInventory(v), links: links}

	for _, second := range wanted {
		var stacks []string
		for _, first := range present {
			isOthers := first.stack() != second.stack() && places.mayOverlap(first, second)
			if isOthers && !slices.Contains(stacks, first.stack()) && places.beginToMeet(first, second, present) {
				stacks = append(stacks, first.stack())
				shared = append(shared, sharedData{first, second})
			}
		}
	}
	return shared
}

// writerPlaces works out on which nodes writers meet. Equal names on different nodes are different data.
type writerPlaces struct {
	view      state.View
	inventory *state.Inventory
	links     pathLinks
}

// mayOverlap reports whether two writers would have files in common on some node.
func (p writerPlaces) mayOverlap(first, second writer) bool {
	for node := range p.links {
		if deploy.Overlap(p.links.on(node, first), p.links.on(node, second)) {
			return true
		}
	}
	return deploy.Overlap(first.name, second.name)
}

// beginToMeet reports whether second may write on a node with first's data, where its stack does not reach that data
// already through one of the present writers.
func (p writerPlaces) beginToMeet(first, second writer, present []writer) bool {
	own := slices.DeleteFunc(slices.Clone(present), func(w writer) bool { return w.stack() != second.stack() })

	set := p.view.VolumeSetOf(first.name)
	if set != nil && !set.BackupOnly { // a replicated volume is the same data on whichever node
		return !slices.ContainsFunc(own, func(w writer) bool { return w.name == first.name })
	}

	return slices.ContainsFunc(intersect(p.reach(second), p.dataNodes(first)), func(node string) bool {
		common := commonPart(p.links.on(node, first), p.links.on(node, second))
		reachesIt := func(w writer) bool {
			return commonPart(p.links.on(node, w), common) == common && slices.Contains(p.reach(w), node)
		}
		return common != "" && !slices.ContainsFunc(own, reachesIt)
	})
}

// commonPart returns the volume or path that two writers have in common, or "". One path may lie inside the other.
func commonPart(a, b string) string {
	switch {
	case !deploy.Overlap(a, b):
		return ""
	case len(a) > len(b):
		return a
	}
	return b
}

// reach returns the nodes on which a writer may get a task. Only a single task is sure to stay with its claim.
func (p writerPlaces) reach(w writer) []string {
	allowed := p.allowed(w.spec)
	claimed := intersect(p.claimed(w), allowed)

	if _, isSingle := state.WaitsForVolumes(&state.Service{Spec: *w.spec}); isSingle && len(claimed) > 0 {
		return claimed
	}
	return allowed
}

// dataNodes returns the nodes that have a writer's data, and those that may get it if its tasks do not go there.
func (p writerPlaces) dataNodes(w writer) []string {
	allowed, claimed := p.allowed(w.spec), p.claimed(w)

	isSettled := len(intersect(claimed, allowed)) > 0 && !state.ModeOf(w.spec.Mode).PerNode()
	if isSettled {
		return claimed
	}
	return append(claimed, allowed...)
}

func (p writerPlaces) claimed(w writer) (nodes []string) {
	for _, c := range p.inventory.Claims(w.spec.Name) {
		if c.Kind != state.PathKept && c.Name == w.name {
			nodes = append(nodes, c.Node.ID)
		}
	}
	return nodes
}

// futureNode stands for the node that a service waits for while no node meets its constraints.
const futureNode = ""

// allowed returns the nodes that meet a service's constraints. A node that is down or drained counts: it may return.
func (p writerPlaces) allowed(spec *swarm.ServiceSpec) (nodes []string) {
	confinement := scope.ConfinementOf(p.view, spec.Labels[state.LabelStack])
	constraints := constraint.Parse(slices.Concat(constraintsOf(spec), confinement.Constraints))

	for _, n := range p.view.Nodes() {
		if constraints.Match(n) {
			nodes = append(nodes, n.ID)
		}
	}
	if len(nodes) == 0 {
		return []string{futureNode}
	}
	return nodes
}

func constraintsOf(spec *swarm.ServiceSpec) []string {
	return pointer.Value(spec.TaskTemplate.Placement).Constraints
}

func intersect(a, b []string) []string {
	return slices.DeleteFunc(slices.Clone(a), func(id string) bool { return !slices.Contains(b, id) })
}
