package sched

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/state"
)

// Reasons why a service cannot be rebalanced.
var (
	ErrNotReplicated    = errors.New("only replicated services can be rebalanced")
	ErrUpdateUnfinished = errors.New("an update of the service has not ended")
)

// PlanRebalance returns the smallest number of moves after which the spread of a replicated service is even (within 1):
// first over the branches of its spread preferences, and then over the nodes that can get its tasks now. If there are
// no moves, the spread is even already. Tasks that do not run stay, and so do tasks on nodes that get no new ones.
// Errors: state.ErrNotFound, ErrNotReplicated, ErrUpdateUnfinished.
//
// It reads the whole view, and makes a board of all tasks for a single plan.
func PlanRebalance(v state.View, serviceID string, now time.Time) ([]state.Move, error) {
	return newParts(newBoard(v, now), Config{}).rebalancer.plan(serviceID)
}

// plan returns the moves for a service that may be rebalanced.
func (rb *rebalancer) plan(serviceID string) ([]state.Move, error) {
	s := rb.b.services[serviceID]
	if s == nil || s.removed() {
		return nil, fmt.Errorf("service %s: %w", serviceID, state.ErrNotFound)
	}
	if s.service.Mode() != state.ModeReplicated {
		return nil, fmt.Errorf("service %s: %w", s.service.Spec.Name, ErrNotReplicated)
	}
	rb.assessor.assessAll(s)
	if s.revision() == nil || rollingOut(s.service) || len(s.stale) > 0 {
		return nil, fmt.Errorf("service %s: %w", s.service.Spec.Name, ErrUpdateUnfinished)
	}
	return rb.moves(s), nil
}

// planBranch is a branch of the spread preferences, or has the nodes below the last one. Its tasks are counted like in
// the scheduler, including those on nodes that get no new ones.
type planBranch struct {
	tasks int // of the service
	index map[string]*planBranch
	below []*planBranch
	nodes []*planNode
}

// planNode is a node with the service's tasks that can move. They are taken from the end of the list.
type planNode struct {
	*nodeInfo
	service string
	tasks   []*state.Task
	bad     bool // the scheduler would choose it last
}

// planner tries moves on the board without drafting them. Afterwards the nodes' reservations are restored.
type planner struct {
	j     *filterRun
	moves []state.Move
	to    map[*nodeInfo]int // the tasks that a node gets, minus those that it loses
}

// moves plans moves from the fullest node to the emptiest one that can get a task, as long as they improve the
// spread.
func (rb *rebalancer) moves(s *serviceInfo) []state.Move {
	b := rb.b
	r := s.revision()
	w := &planner{j: newFilterRun(r, b.now), to: map[*nodeInfo]int{}}
	root := &planBranch{}
	for _, id := range sorted(b.nodes) {
		n := b.nodes[id]
		if n.node == nil {
			continue
		}
		leaf := root.leaf(n.branchOf(r.spread), n.by[s.id])
		if w.j.passesAll(r.lasting, n) {
			leaf.nodes = append(leaf.nodes, &planNode{n, s.id, rb.movable(s, n), r.rank(n, b.now).failures > 0})
		}
	}
	for w.level(root) {
	}
	for n, by := range w.to {
		n.reserve(r, -by)
	}
	return w.moves
}

// movable returns the tasks of a service that run on a node, the youngest last, except for those that have data there.
func (rb *rebalancer) movable(s *serviceInfo, n *nodeInfo) []*state.Task {
	var out []*state.Task
	for _, t := range n.tasks {
		if t.ServiceID != s.id || !serves(t.Task) {
			continue
		}
		if t.rev == nil || !rb.b.data.Stays(n.node, t.rev.data, t.Task) {
			out = append(out, t.Task)
		}
	}
	slices.SortFunc(out, byAge)
	return out
}

// leaf returns the planBranch of a node, and adds the node's tasks to all branches on the way. It creates missing
// branches.
func (g *planBranch) leaf(branch []string, tasks int) *planBranch {
	g.tasks += tasks
	if len(branch) == 0 {
		return g
	}
	next := g.index[branch[0]]
	if next == nil {
		if g.index == nil {
			g.index = map[string]*planBranch{}
		}
		next = &planBranch{}
		g.index[branch[0]] = next
		g.below = append(g.below, next)
	}
	return next.leaf(branch[1:], tasks)
}

// level makes a move in a branch if one improves the spread: between its branches, or otherwise inside one of them.
func (w *planner) level(g *planBranch) bool {
	from, to := g.fullest(), w.emptiest(g)
	if len(from) > 0 && len(to) > 0 && from[0].size()-to[0].size() >= 2 {
		w.move(from, to)
		return true
	}
	return slices.ContainsFunc(g.below, w.level)
}

// sized is a branch or a node on the path to a node.
type sized interface{ size() int }

func (g *planBranch) size() int { return g.tasks }
func (n *planNode) size() int   { return n.by[n.service] }

// fullest returns the path to the node that loses a task: on each level the fullest branch that can, and then the
// fullest node.
func (g *planBranch) fullest() []sized {
	var best []sized
	for _, c := range g.below {
		if best == nil || c.tasks > best[0].size() {
			if way := c.fullest(); len(way) > 0 {
				best = append([]sized{c}, way...)
			}
		}
	}
	for _, n := range g.nodes {
		if len(n.tasks) > 0 && (best == nil || n.size() > best[0].size()) {
			best = []sized{n}
		}
	}
	return best
}

// emptiest returns the path to the node that gets a task: on each level the emptiest branch that can, and then the
// emptiest node that can.
func (w *planner) emptiest(g *planBranch) []sized {
	var best []sized
	for _, c := range g.below {
		if best == nil || c.tasks < best[0].size() {
			if way := w.emptiest(c); len(way) > 0 {
				best = append([]sized{c}, way...)
			}
		}
	}
	for _, n := range g.nodes {
		emptier := best == nil || n.size() < best[0].size()
		if emptier && !n.bad && w.j.fits(n.nodeInfo) {
			best = []sized{n}
		}
	}
	return best
}

// move moves a task from the end of one path to the end of the other.
func (w *planner) move(from, to []sized) {
	source, target := from[len(from)-1].(*planNode), to[len(to)-1].(*planNode)
	last := len(source.tasks) - 1
	t := source.tasks[last]
	source.tasks = source.tasks[:last]
	for _, g := range from[:len(from)-1] {
		g.(*planBranch).tasks--
	}
	for _, g := range to[:len(to)-1] {
		g.(*planBranch).tasks++
	}
	w.shift(source.nodeInfo, -1)
	w.shift(target.nodeInfo, 1)
	w.moves = append(w.moves, state.Move{TaskID: t.ID, Slot: t.Slot, From: source.id})
}

func (w *planner) shift(n *nodeInfo, by int) {
	n.reserve(w.j.r, by)
	w.to[n] += by
}
