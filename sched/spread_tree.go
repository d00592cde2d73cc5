package sched

import (
	"github.com/meshswarm/meshswarm/sched/constraint"
	"github.com/meshswarm/meshswarm/state"
)

// direction is the purpose of a spreadTree: to place tasks, best node first, or to remove them, worst node first.
type direction int

const (
	placing  direction = 1
	removing direction = -1
)

// spreadTree orders nodes for tasks of a revision. It is a tree with a level per spread preference, and nodes in its
// leaves. Each branch is a heap, so the first node is found by following the first elements. After the node has got or
// lost a task, only the path to it is reordered. Without preferences, the tree is a single heap of nodes.
type spreadTree struct {
	keys []string
	dir  direction
	root branch
}

// branch is a part of a spreadTree, which has either more branches or nodes below it.
type branch struct {
	value string
	tasks int // of the service, on all nodes below, including those that are not candidates
	below []*branch
	nodes []nodeRank
	index map[string]*branch // all branches below, by value, including those without a candidate
}

func newSpreadTree(keys []string, d direction) *spreadTree { return &spreadTree{keys: keys, dir: d} }

// leaf returns the branch of a node, and adds the node's tasks to all branches on the way. It creates missing branches.
func (g *spreadTree) leaf(n *state.Node, tasks int) *branch {
	at := &g.root
	at.tasks += tasks
	for _, k := range g.keys {
		value, _ := constraint.Label(n, k)
		next := at.index[value]
		if next == nil {
			next = &branch{value: value}
			if at.index == nil {
				at.index = map[string]*branch{}
			}
			at.index[value] = next
		}
		at = next
		at.tasks += tasks
	}
	return at
}

// build makes heaps of the added nodes, without branches that have no candidate.
func (g *spreadTree) build() { g.buildBranch(&g.root) }

func (g *spreadTree) buildBranch(b *branch) {
	for _, v := range sorted(b.index) {
		c := b.index[v]
		g.buildBranch(c)
		if !c.empty() {
			b.below = append(b.below, c)
		}
	}
	for i := len(b.below)/2 - 1; i >= 0; i-- {
		sink(b.below, i, g.branchFirst)
	}
	for i := len(b.nodes)/2 - 1; i >= 0; i-- {
		sink(b.nodes, i, g.nodeFirst)
	}
}

func (b *branch) empty() bool { return len(b.nodes) == 0 && len(b.below) == 0 }

// empty reports whether no node is left.
func (g *spreadTree) empty() bool { return g.root.empty() }

// best returns the first node: the first in the first branch, level by level.
func (g *spreadTree) best() *nodeRank { return g.root.best() }

func (b *branch) best() *nodeRank {
	for len(b.below) > 0 {
		b = b.below[0]
	}
	return &b.nodes[0]
}

// updateBest moves the first node to its new position after it has got (or lost) a task, or removes it if keep is
// false.
func (g *spreadTree) updateBest(keep bool, r nodeRank) { g.updateBestIn(&g.root, keep, r) }

func (g *spreadTree) updateBestIn(b *branch, keep bool, r nodeRank) {
	b.tasks += int(g.dir)
	if len(b.below) == 0 {
		b.nodes[0] = r
		if !keep {
			b.nodes = replaceFirst(b.nodes)
		}
		sink(b.nodes, 0, g.nodeFirst)
		return
	}
	top := b.below[0]
	g.updateBestIn(top, keep, r)
	if top.empty() {
		b.below = replaceFirst(b.below)
	}
	sink(b.below, 0, g.branchFirst)
}

// nodeFirst and branchFirst define the order for both directions.
func (g *spreadTree) nodeFirst(a, b *nodeRank) bool {
	if g.dir == placing {
		return a.before(b)
	}
	return b.before(a)
}

// branchFirst compares the number of the service's tasks, then the best node, and then the value.
func (g *spreadTree) branchFirst(a, b **branch) bool {
	x, y := *a, *b
	if g.dir != placing {
		x, y = y, x
	}
	if x.tasks != y.tasks {
		return x.tasks < y.tasks
	}
	return x.best().before(y.best()) // never equal, because a node is in one branch only
}

// replaceFirst moves the last element of a heap to the front, from where it has to sink.
func replaceFirst[T any](heap []T) []T {
	last := len(heap) - 1
	heap[0] = heap[last]
	return heap[:last]
}

// sink moves the element at i down to its position in a heap.
func sink[T any](heap []T, i int, first func(a, b *T) bool) {
	for {
		c := 2*i + 1
		if c >= len(heap) {
			return
		}
		if c+1 < len(heap) && first(&heap[c+1], &heap[c]) {
			c++
		}
		if !first(&heap[c], &heap[i]) {
			return
		}
		heap[i], heap[c] = heap[c], heap[i]
		i = c
	}
}

// counts returns the number of tasks in a node's branches, outermost first.
func (g *spreadTree) counts(n *nodeInfo) []int {
	var out []int
	at := &g.root
	for _, value := range n.branchOf(g.keys) {
		at = at.index[value]
		out = append(out, at.tasks)
	}
	return out
}

// size is how many candidates there are.
func (g *spreadTree) size() int { return g.root.size() }

func (b *branch) size() int {
	n := len(b.nodes)
	for _, c := range b.below {
		n += c.size()
	}
	return n
}
