package sleep

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/state"
)

// unlimited is the memory of a node that does not measure it.
const unlimited = 1 << 60

// reserve returns how much of a node's memory no stack wakes into. The kernel counts the cached code of programs as
// available, and a machine thrashes without it.
func reserve(load *Load) int64 { return min(max(load.Total/5, 96<<20), 1<<30) }

// lacksMemory reports whether a node has less than its reserve, and tasks that can sleep.
func lacksMemory(usage Usage) bool {
	for _, load := range usage.Loads {
		if load != nil && load.Available < reserve(load) && len(load.Tasks) > 0 {
			return true
		}
	}
	return false
}

// space is the memory that a node has for stacks that can sleep, in bytes.
type space struct {
	// free is negative if the reserve is touched, or promised.
	free int64
	// The rest is held by stacks that are falling asleep, that may be put to sleep, and that are in use.
	leaving, idle, inUse int64
}

// These return what is free now, after the stacks that are falling asleep, after the idle ones too, and after all.

func (s *space) now() int64      { return s.free }
func (s *space) soon() int64     { return s.free + s.leaving }
func (s *space) atBest() int64   { return s.soon() + s.idle }
func (s *space) capacity() int64 { return s.atBest() + s.inUse }

// room counts the memory of all nodes during one pass.
type room struct {
	spaces map[string]*space // of the nodes that have reported
	awake  []*resident       // the one that was used longest ago is first
}

// resident is a stack that is awake.
type resident struct {
	*stack
	holds   map[string]int64 // bytes by node
	isIdle  bool
	lastUse time.Time
}

func newRoom(view state.View, usage Usage, now time.Time) *room {
	r := &room{spaces: map[string]*space{}}
	for node, load := range usage.Loads {
		if load == nil {
			r.spaces[node] = &space{free: unlimited}
			continue
		}

		s := &space{free: load.Available - reserve(load)}
		for id, used := range load.Tasks {
			if isLeaving(view, id) {
				s.leaving += cmp.Or(used.Memory, guessedMemory)
			}
		}

		// Nobody has recorded their size, and they come first.
		for _, t := range view.TasksByNode(node) {
			if isReturning(view, t, now) {
				promise := min(load.Total/2, 1<<30)
				s.free, s.inUse = s.free-promise, s.inUse+promise
			}
		}
		r.spaces[node] = s
	}
	return r
}

// isLeaving reports whether a task that its node has measured is about to end.
func isLeaving(view state.View, taskID string) bool {
	t := view.Task(taskID)
	if t == nil || !isLive(t) {
		return true
	}

	s := view.Service(t.ServiceID)
	return s == nil || s.Sleep.Phase == state.SleepClosing || s.IsStopped()
}

// add counts a stack that is not asleep. While it is in use, it is promised as much as it has needed the last time.
func (r *room) add(st *stack) {
	if st.has(state.SleepClosing) {
		return // newRoom has counted it
	}

	res := &resident{stack: st, holds: map[string]int64{}, isIdle: st.canMakeRoom(), lastUse: st.lastUse()}
	isStuck := !res.isIdle && st.isStuck()
	for _, p := range st.parts() {
		s := r.spaces[p.node]
		if s == nil {
			continue
		}

		holds := max(p.uses, p.needs)
		switch {
		case isStuck: // no stack should wait for it
		case !res.isIdle:
			s.inUse += holds
		case isStarting(p.task):
			s.idle += holds
			res.lastUse = time.Time{} // it goes first, because it frees its memory by not taking it
		default:
			holds = p.uses
			s.idle += holds
		}
		s.free -= holds - p.uses
		res.holds[p.node] += holds
	}

	i, _ := slices.BinarySearchFunc(r.awake, res, func(a, b *resident) int {
		return cmp.Or(a.lastUse.Compare(b.lastUse), cmp.Compare(a.name, b.name))
	})
	r.awake = slices.Insert(r.awake, i, res)
}

// keepReserve puts idle stacks to sleep on each node whose reserve is touched. It spares a node's only stack, which
// would wake up into the same memory.
func (r *room) keepReserve() {
	for _, node := range slices.Sorted(maps.Keys(r.spaces)) {
		for r.spaces[node].soon() < 0 && r.countOn(node) > 1 {
			if !r.closeOldestOn([]string{node}) {
				break
			}
		}
	}
}

func (r *room) countOn(node string) (stacks int) {
	for _, res := range r.awake {
		if _, isThere := res.holds[node]; isThere {
			stacks++
		}
	}
	return stacks
}

// admit wakes a stack if it fits. Otherwise it puts idle stacks to sleep and keeps their memory for it. If even all of
// those would not be enough, it does nothing, so that smaller stacks need not wait.
func (r *room) admit(st *stack) {
	needs, isKnown := r.needsOf(st)
	if !isKnown {
		return
	}

	if p := r.place(needs, (*space).now); p.fits {
		r.promise(p)
		st.wake(st.wanted, p.nodes)
		return
	}

	if !r.place(needs, (*space).atBest).fits {
		return
	}
	for {
		p := r.place(needs, (*space).soon)
		if p.fits || !r.closeOldestOn(p.lacking) {
			r.promise(p)
			return
		}
	}
}

// need is a task to start, and the nodes that can have it. The preferred one is first.
type need struct {
	part
	nodes []string
}

// needsOf returns the tasks that a sleeping stack starts, those with the fewest nodes first. It returns false while the
// node of one has not reported.
func (r *room) needsOf(st *stack) (needs []need, isKnown bool) {
	for _, p := range st.parts() {
		nodes := st.nodesFor(p)
		if len(nodes) == 0 {
			continue // the scheduler says why
		}

		nodes = slices.DeleteFunc(nodes, func(id string) bool { return r.spaces[id] == nil })
		if len(nodes) == 0 {
			return nil, false
		}

		isTooSmall := func(id string) bool { return r.spaces[id].capacity() < p.needs }
		if larger := slices.DeleteFunc(slices.Clone(nodes), isTooSmall); len(larger) > 0 {
			nodes = larger
		} else {
			nodes = []string{r.largest(nodes, (*space).capacity, nil)}
		}
		needs = append(needs, need{p, nodes})
	}

	slices.SortStableFunc(needs, func(a, b need) int { return cmp.Compare(len(a.nodes), len(b.nodes)) })
	return needs, true
}

// placement is where a stack's tasks go.
type placement struct {
	bytes map[string]int64  // by node
	nodes map[string]string // by the IDs of the services that have one task
	fits  bool
	// lacking has the nodes on which more memory would help.
	lacking []string
}

// place distributes tasks over the nodes, each of which has what budget returns. A stack that needs more than a node's
// capacity fits once it has all of it.
func (r *room) place(needs []need, budget func(*space) int64) placement {
	p := placement{bytes: map[string]int64{}, nodes: map[string]string{}, fits: true}
	for _, n := range needs {
		node := n.nodes[0]
		if budget(r.spaces[node])-p.bytes[node] < n.needs {
			node = r.largest(n.nodes, budget, p.bytes)
		}

		p.bytes[node] += n.needs
		if n.isOnly {
			p.nodes[n.service.ID] = node
		}

		if s := r.spaces[node]; budget(s) < min(p.bytes[node], s.capacity()) {
			p.fits, p.lacking = false, append(p.lacking, n.nodes...)
		}
	}
	return p
}

// largest returns the node with the most budget beyond what is taken.
func (r *room) largest(nodes []string, budget func(*space) int64, taken map[string]int64) string {
	return slices.MaxFunc(nodes, func(a, b string) int {
		return cmp.Compare(budget(r.spaces[a])-taken[a], budget(r.spaces[b])-taken[b])
	})
}

func (r *room) promise(p placement) {
	for node, bytes := range p.bytes {
		r.spaces[node].free -= bytes
		r.spaces[node].inUse += bytes
	}
}

// closeOldestOn puts to sleep the idle stack with a task on one of the nodes that was used longest ago. It reports
// whether there was one.
func (r *room) closeOldestOn(nodes []string) bool {
	i := slices.IndexFunc(r.awake, func(res *resident) bool {
		return res.isIdle && slices.ContainsFunc(nodes, func(node string) bool { return res.holds[node] > 0 })
	})
	if i < 0 {
		return false
	}

	res := r.awake[i]
	r.awake = slices.Delete(r.awake, i, i+1)
	for node, bytes := range res.holds {
		r.spaces[node].idle -= bytes
		r.spaces[node].leaving += bytes
	}
	if len(res.ops) == 0 { // otherwise its idle time has just ended
		res.close()
	}
	return true
}
