package sched

import (
	"fmt"
	"slices"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	gocmp "github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/meshswarm/meshswarm/state"
)

// sharedStage has nodes with few resources, and services of two stacks that have some volumes in common.
type sharedStage struct {
	nodes    []*state.Node
	services []*state.Service
	specs    []*state.Revision
}

func drawShared(r *rapid.T) *sharedStage {
	st := &sharedStage{}
	for i := range rapid.IntRange(1, 5).Draw(r, "nodes") {
		n := &state.Node{ID: fmt.Sprintf("n%d", i), Status: swarm.NodeStatus{State: swarm.NodeStateReady}}
		n.Description.Resources.MemoryBytes = int64(rapid.IntRange(1, 8).Draw(r, "memory"))
		st.nodes = append(st.nodes, n)
	}
	for i := range rapid.IntRange(1, 8).Draw(r, "services") {
		stack := rapid.SampledFrom([]string{"a", "b", ""}).Draw(r, "stack")
		replicas := uint64(rapid.SampledFrom([]int{1, 1, 1, 1, 2}).Draw(r, "replicas"))
		s := &state.Service{ID: fmt.Sprintf("s%d", i), SpecVersion: 1}
		s.Spec.Name = stack + "_" + s.ID
		s.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: &replicas}
		if stack != "" {
			s.Spec.Labels = map[string]string{state.LabelStack: stack}
		}
		spec := &state.Revision{ServiceID: s.ID, SpecVersion: 1}
		reserved := int64(rapid.IntRange(0, 3).Draw(r, "reserved"))
		spec.Spec.Resources = &swarm.ResourceRequirements{Reservations: &swarm.Resources{MemoryBytes: reserved}}
		spec.Spec.ContainerSpec = &swarm.ContainerSpec{}
		for _, v := range []string{"x", "y", "z"} {
			if rapid.IntRange(0, 2).Draw(r, v) == 0 {
				m := mount.Mount{Type: mount.TypeVolume, Source: stack + v, Target: "/" + v,
					VolumeOptions: &mount.VolumeOptions{Labels: s.Spec.Labels}}
				spec.Spec.ContainerSpec.Mounts = append(spec.Spec.ContainerSpec.Mounts, m)
			}
		}
		st.services, st.specs = append(st.services, s), append(st.specs, spec)
	}
	return st
}

// board returns a board with a task for each replica, added in random order.
func (st *sharedStage) board(order []int) *board {
	b := newBoard(state.New().View(), epoch)
	for _, n := range st.nodes {
		b.set(n)
	}
	for _, i := range order {
		b.set(st.services[i])
		b.set(st.specs[i])
		for slot := range *st.services[i].Spec.Mode.Replicated.Replicas {
			b.set(pendingTask(st.services[i].ID, int(slot)+1, ""))
		}
	}
	return b
}

// groups returns the services that have to be together, derived only from their specs.
func (st *sharedStage) groups() [][]int {
	var groups [][]int
	for i, s := range st.services {
		if s.Spec.Labels == nil || *s.Spec.Mode.Replicated.Replicas > 1 {
			continue
		}
		merged := []int{i}
		groups = slices.DeleteFunc(groups, func(g []int) bool {
			shares := slices.ContainsFunc(g, func(o int) bool {
				return slices.ContainsFunc(st.specs[o].Spec.ContainerSpec.Mounts, func(m mount.Mount) bool {
					return slices.ContainsFunc(st.specs[i].Spec.ContainerSpec.Mounts,
						func(n mount.Mount) bool { return n.Source == m.Source })
				})
			})
			if shares {
				merged = append(merged, g...)
			}
			return shares
		})
		groups = append(groups, merged)
	}
	return groups
}

// TestSharedVolumesProperties: starting without data, services that share volumes are never placed on different nodes.
// If one node can run all of them, all of them run. The result depends only on the snapshot.
func TestSharedVolumesProperties(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		st := drawShared(r)
		order := inOrder(len(st.services))
		b := st.board(order)
		b.schedule()
		groups := st.groups()
		for _, g := range groups {
			node := ""
			var needs int64
			for _, i := range g {
				needs += st.specs[i].Spec.Resources.Reservations.MemoryBytes
				task := b.tasks[pendingTask(st.services[i].ID, 1, "").ID]
				if task.NodeID != "" && node != "" && task.NodeID != node {
					r.Fatalf("services %v share volumes, and are apart: %v", g, b.placed())
				}
				if task.NodeID != "" {
					node = task.NodeID
				}
			}
			if len(groups) > 1 || len(st.services) > len(g) {
				continue // the node's resources are for others, too
			}
			fits := slices.ContainsFunc(st.nodes,
				func(n *state.Node) bool { return n.Description.Resources.MemoryBytes >= needs })
			if fits != (len(b.toPlace.tasks) == 0) {
				r.Fatalf("services %v need %d: %v", g, needs, b.placed())
			}
		}
		again := st.board(rapid.Permutation(order).Draw(r, "order"))
		again.schedule()
		if d := gocmp.Diff(b.placed(), again.placed()); d != "" {
			r.Fatalf("another result from the same snapshot:\n%s", d)
		}
	})
}

// TestSharedVolumesOneByOne: services that share a volume are created one after another, as by a deploy, for two stacks
// at a time. The leader comes to an end, and each stack is on one node. While no task has started, a stack that has the
// cluster to itself is on a node that can run all of it.
func TestSharedVolumesOneByOne(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		s := &scenario{world: newWorld(t), specs: map[string]map[string][]string{}}
		defer s.close()
		s.command([]string{"network", "ingress", "ingress", "subnet=10.1.0.0/24"})
		most, needs := 0, map[string]int{}
		for i := range rapid.IntRange(1, 5).Draw(r, "nodes") {
			memory := rapid.IntRange(1, 8).Draw(r, "memory")
			most = max(most, memory)
			s.command([]string{"node", fmt.Sprintf("n%d", i), fmt.Sprintf("mem=%d", memory)})
		}
		stacks := []string{"a", "b", "c"}[:rapid.IntRange(1, 3).Draw(r, "stacks")]
		for i := range rapid.IntRange(1, 9).Draw(r, "services") {
			stack, memory := rapid.SampledFrom(stacks).Draw(r, "stack"), rapid.IntRange(0, 3).Draw(r, "reserved")
			needs[stack] += memory
			s.command([]string{"service", fmt.Sprintf("%s_%d", stack, i), "label=" + state.LabelStack + "=" + stack,
				"volume=" + stack + "_x", fmt.Sprintf("mem=%d", memory)})
			if rapid.Bool().Draw(r, "think") {
				s.settle()
			}
		}
		s.settle()
		checkAddresses(r, s.store.View())
		checkBoard(r, s.world)
		nodes, waiting := map[string]string{}, 0
		for _, t := range s.store.View().Tasks() {
			stack := t.ServiceName[:1]
			switch {
			case !live(t):
			case t.NodeID == "":
				waiting++
			case nodes[stack] != "" && nodes[stack] != t.NodeID:
				r.Fatalf("stack %s is on %s and %s:\n%s", stack, nodes[stack], t.NodeID, s.tasks(""))
			default:
				nodes[stack] = t.NodeID
			}
		}
		for _, all := range needs {
			if len(needs) == 1 && all <= most && waiting > 0 {
				r.Fatalf("%d services wait, though a node has room for all:\n%s", waiting, s.tasks(""))
			}
		}
	})
}
