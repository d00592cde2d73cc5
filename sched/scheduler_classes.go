package sched

import (
	"cmp"
	"math/bits"
	"slices"
)

// maxClasses limits the number of classes in a run of the scheduler.
const maxClasses = 256

// nodeClasses has the nodes for a run of the scheduler, in classes. Many groups of tasks have the same requirements,
// apart from resources. They form a class, and share its ordered nodes. So for a service with one task, only a few
// nodes are checked, and not all.
type nodeClasses struct {
	nodes   []*nodeInfo // by ID
	classes map[string]*class
}

func newNodeClasses(b *board) *nodeClasses {
	r := &nodeClasses{nodes: make([]*nodeInfo, 0, len(b.nodes)), classes: map[string]*class{}}
	for _, n := range b.nodes {
		if n.node != nil {
			r.nodes = append(r.nodes, n)
		}
	}
	slices.SortFunc(r.nodes, func(a, b *nodeInfo) int { return cmp.Compare(a.id, b.id) })
	return r
}

// class returns the nodes for a filter run's tasks, or nil if there are too many classes already.
func (r *nodeClasses) class(j *filterRun) *class {
	c := r.classes[j.r.class]
	if c == nil {
		if len(r.classes) == maxClasses {
			return nil
		}
		c = newClass(r.nodes, j)
		r.classes[j.r.class] = c
	}
	return c
}

// class has the nodes that pass the filters whose results do not change in a run, in levels by their number of tasks. A
// node stays in its level until walk visits it again. Nodes only gain tasks during a run, so they only move up.
type class struct {
	nodes  []*nodeInfo // by ID
	levels []level     // lowest first, none is empty at the start
}

// level has the nodes that had the same number of tasks: a bit for each, by position.
type level struct {
	active int
	set    []uint64
}

func newClass(nodes []*nodeInfo, j *filterRun) *class {
	c := &class{}
	asked := newFilterRun(j.r, j.now)
	for _, n := range nodes {
		if asked.passesAll(asked.r.lasting, n) {
			c.nodes = append(c.nodes, n)
		}
	}
	for i, n := range c.nodes {
		c.put(i, n.active)
	}
	return c
}

// put adds a node to its level.
func (c *class) put(i, active int) {
	at, ok := slices.BinarySearchFunc(c.levels, active, func(l level, a int) int { return cmp.Compare(l.active, a) })
	if !ok {
		c.levels = slices.Insert(c.levels, at, level{active, make([]uint64, (len(c.nodes)+63)/64)})
	}
	c.levels[at].set[i/64] |= 1 << (i % 64)
}

// walk yields the nodes by their current number of tasks, then by ID.
func (c *class) walk(yield func(*nodeInfo) bool) {
	for at := 0; at < len(c.levels); at++ {
		active, empty := c.levels[at].active, true
		for w := range c.levels[at].set {
			for rest := c.levels[at].set[w]; rest != 0; rest &= rest - 1 {
				i := w*64 + bits.TrailingZeros64(rest)
				n := c.nodes[i]
				if n.active != active {
					c.levels[at].set[w] &^= 1 << (i % 64)
					c.put(i, n.active) // the node is in a higher level now, and comes later
					continue
				}
				empty = false
				if !yield(n) {
					return
				}
			}
		}
		if empty {
			c.levels = slices.Delete(c.levels, at, at+1)
			at--
		}
	}
}
