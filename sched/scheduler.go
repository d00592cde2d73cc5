package sched

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/keyheap"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// scheduler assigns pending tasks to nodes, or records why no node fits.
type scheduler struct {
	b         *board
	draft     *draft
	order     *startOrder
	ranker    *ranker
	room      *dataRoom
	allocator *allocator

	waits   *keyheap.Heap[string, time.Time] // until when tasks wait for their data or their turn
	turns   map[string]time.Time             // see comingTurns; for the current run
	classes *nodeClasses                     // for the current run
	// refusals caches the reasons why no node fits, by the requirements of revisions. They are valid until a task is
	// placed.
	refusals map[string]reason.Message
	// tables caches Task.Reasons for the current run. Many tasks get the same status, and a table costs a digest.
	tables map[refusedStatus]reason.Table

	ranksAll bool // never use the shortcut of classes, for the test that compares both
}

// run places the tasks that it has not tried yet, or all pending ones if a node may accept more than before.
func (s *scheduler) run() {
	b := s.b
	if len(s.waits.Take(b.now)) > 0 {
		b.toPlace.retryAll = true
	}
	s.writeClaims()
	todo := b.toPlace.newTasks
	if b.toPlace.retryAll {
		todo = b.toPlace.tasks
	}
	// The queue is reset before drafting, because what drafts release is for the next pass.
	b.toPlace.retryAll = false
	b.toPlace.newTasks = nil
	groups := slices.DeleteFunc(groupByRevision(todo), s.awaitsAnswers)
	if len(groups) == 0 {
		return
	}
	undo := s.ranker.discountOutgoing(groups)
	defer undo()
	s.classes = newNodeClasses(b)
	s.turns = s.comingTurns()
	s.refusals = map[string]reason.Message{}
	s.tables = map[refusedStatus]reason.Table{}
	for _, g := range groups {
		s.placeReplacements(g)
		s.place(g)
	}
	s.classes, s.refusals, s.tables = nil, nil, nil
	s.writeClaims()
}

// groupByRevision returns the tasks that still wait for a node, in groups by revision.
func groupByRevision(todo []*taskInfo) []*group {
	by := map[*revisionInfo]*group{}
	var last *group
	for _, i := range todo {
		if i.waits != forNode || i.rev == nil {
			continue
		}
		if last == nil || last.rev != i.rev {
			last = by[i.rev]
			if last == nil {
				last = &group{rev: i.rev}
				by[i.rev] = last
			}
		}
		last.tasks = append(last.tasks, queued{i.Slot, i})
	}
	for _, g := range by {
		slices.SortFunc(g.tasks, func(x, y queued) int {
			if x.slot != y.slot {
				return cmp.Compare(x.slot, y.slot)
			}
			return cmp.Or(cmp.Compare(x.task.NodeID, y.task.NodeID), cmp.Compare(x.task.ID, y.task.ID))
		})
		// A task that waited, got a node, lost it in a refused batch and waits again may be in the list twice.
		g.tasks = slices.CompactFunc(g.tasks, func(x, y queued) bool { return x.task == y.task })
	}
	return slices.SortedFunc(maps.Values(by), func(x, y *group) int {
		return cmp.Or(cmp.Compare(x.rev.ServiceID, y.rev.ServiceID), cmp.Compare(x.rev.SpecVersion, y.rev.SpecVersion))
	})
}

// place assigns nodes to a group. All nodes are filtered once. Then the best one gets a task, is checked again, and
// moves to its new rank. For tasks that were created for a node, only that node is checked.
func (s *scheduler) place(todo *group) {
	b := s.b
	r := todo.rev
	tasks := s.placeByData(r, s.awaitSnapshots(r, todo.tasks))
	tasks = s.awaitTurns(r, tasks)
	for len(tasks) > 0 && tasks[0].task.NodeID != "" {
		s.placePreassigned(r, tasks[0].task)
		tasks = tasks[1:]
	}
	if len(tasks) == 0 {
		return
	}
	if why, ok := s.refusals[r.ask]; ok && r.maxReplicas == 0 {
		s.refuseAll(tasks, why)
		return
	}
	undo := s.ranker.discount(r, tasks...)
	defer undo()
	if len(r.mounts) > 0 {
		s.placeMounted(r, tasks)
		return
	}
	j := newFilterRun(r, b.now)
	var g *spreadTree
	if c := s.classFor(j); c != nil {
		g, tasks = s.placeFirst(j, c, tasks)
	} else {
		g = s.ranker.candidates(j, placing)
	}
	tasks = s.fill(g, j, tasks)
	if len(tasks) > 0 && len(b.held)+len(b.badDisks)+len(r.bindRule.preferred) > 0 {
		j = newFilterRun(r, b.now)
		j.lenient = true
		tasks = s.fill(s.ranker.candidates(j, placing), j, tasks)
	}
	if len(tasks) > 0 {
		why := s.whyNone(r)
		if r.maxReplicas == 0 { // otherwise another service with the same requirements may still fit
			s.refusals[r.ask] = why
		}
		s.refuseAll(tasks, why)
	}
}

// fill assigns tasks to the best candidates, one after another, and returns those for which there is no node.
func (s *scheduler) fill(g *spreadTree, j *filterRun, tasks []queued) []queued {
	for len(tasks) > 0 && !g.empty() {
		n := g.best().node
		t := tasks[0].task
		tasks = tasks[1:]
		if !s.assign(t, n, j.r) {
			continue
		}
		g.updateBest(j.fitsStill(n), j.r.rank(n, s.b.now))
	}
	return tasks
}

// whyNone returns the reason why no node can run a task.
func (s *scheduler) whyNone(r *revisionInfo) reason.Message {
	j := newExplainingRun(r, s.b.now)
	j.lenient = true
	for _, n := range s.classes.nodes {
		j.fits(n)
	}
	return j.explain()
}

// classFor returns the class of nodes that a filter run's tasks share with other groups, or nil if all nodes have to be
// checked.
func (s *scheduler) classFor(j *filterRun) *class {
	if len(j.r.spread) > 0 || s.ranksAll {
		return nil
	}
	return s.classes.class(j)
}

// placeFirst assigns the first tasks to nodes without tasks of the service and without failures. These rank before all
// others, by their number of tasks. It returns the remaining tasks, and the other nodes as their candidates.
func (s *scheduler) placeFirst(j *filterRun, c *class, tasks []queued) (*spreadTree, []queued) {
	g := newSpreadTree(nil, placing)
	for n := range c.walk {
		if len(tasks) == 0 {
			return g, nil
		}
		if !j.fitsStill(n) {
			continue
		}
		r := j.r.rank(n, s.b.now)
		if r.failures == 0 && r.same == 0 {
			for len(tasks) > 0 && !s.assign(tasks[0].task, n, j.r) {
				tasks = tasks[1:]
			}
			if len(tasks) == 0 {
				return g, nil
			}
			tasks = tasks[1:]
			if !j.fitsStill(n) {
				continue
			}
			r = j.r.rank(n, s.b.now)
		}
		g.root.nodes = append(g.root.nodes, r)
	}
	g.build()
	return g, tasks
}

// placePreassigned assigns a task that was created for one node.
func (s *scheduler) placePreassigned(r *revisionInfo, t *taskInfo) {
	j := newExplainingRun(r, s.b.now)
	j.lenient = true // no other node can run the task
	n := s.b.nodes[t.NodeID]
	// A container of `docker run` runs on its node, whatever the node's filters are.
	skipsFilters := t.Single() && s.b.nodeOfTask(t.Task) != nil
	if skipsFilters || (n != nil && j.fits(n)) {
		s.assign(t, n, r)
		return
	}
	s.refuse(t.Task, j.explain())
}

// assign assigns a task to a node. It returns false if the task needs new addresses and there are none.
func (s *scheduler) assign(t *taskInfo, n *nodeInfo, r *revisionInfo) bool {
	c := *t.Task
	if addrsReleased(t.Task) {
		list, err := s.allocator.attach(t)
		if err != nil {
			s.allocator.lacksAddress = true
			s.refuse(t.Task, reason.FromError(err))
			return false
		}
		c.Networks = list
	}
	if len(r.openPorts) > 0 {
		ports, err := s.allocator.choosePorts(t.ID, n, r)
		if err != nil {
			s.refuse(t.Task, reason.FromError(err))
			return false
		}
		c.HostPorts = ports
	}
	if len(r.mounts) > 0 {
		volumes, no := r.clusterVolumes.choose(r.mounts, n)
		if no != nil {
			s.refuse(t.Task, reason.Private(no.text))
			return false
		}
		c.Volumes = volumes
	}
	clear(s.refusals)
	s.draft.together()
	s.b.inheritLate(&c)
	c.NodeID = n.node.ID
	c.LogDriver = s.b.logDriver()
	c.Status = swarm.TaskStatus{Timestamp: s.b.now, State: swarm.TaskStateAssigned,
		Message: "scheduler assigned task to node"}
	c.Reasons = ""
	if len(r.generic) > 0 {
		c.GenericResources = n.generic.take(r.generic)
	}
	fresh := addrsReleased(t.Task)
	s.draft.change(t, &c)
	if slices.ContainsFunc(t.place.tasks, func(o *state.Task) bool { return o.Unreachable }) {
		s.b.wakePlace(c.ServiceID, c.Place(), s.b.now) // the unreachable task may be superseded now
	}
	if fresh {
		for _, l := range c.Networks {
			s.allocator.advance(l)
		}
	}
	return true
}

func (s *scheduler) refuseAll(tasks []queued, why reason.Message) {
	for _, t := range tasks {
		s.refuse(t.task.Task, why)
	}
}

// maxRefusal limits the error of a waiting task, which may quote the spec, and is stored once for each replica.
const maxRefusal = 2 << 10

// refuse records why a task has no node, if its status does not have the reason already. It releases the task's
// addresses, because the task may wait for a long time, and others can use them.
func (s *scheduler) refuse(t *state.Task, why reason.Message) {
	if len(why.String()) > maxRefusal {
		why = why.Clipped(reason.Clip(why.String(), maxRefusal))
	}
	if t.Status.Err == why.String() && len(t.Networks) == 0 {
		return
	}
	s.draft.together()
	c := *t
	c.Networks = nil
	c.Status.Timestamp = s.b.now
	status := refusedStatus{t.Status.Message, t.Reasons, why}
	if table, known := s.tables[status]; known {
		c.Status.Err = why.String()
		c.Reasons = table
	} else {
		c.SetMessages(t.StatusMessage(), why)
		s.tables[status] = c.Reasons
	}
	s.draft.put(&c)
}

// refusedStatus is all that the Task.Reasons of a refused task depend on.
type refusedStatus struct {
	message string // the task's, which it keeps
	before  reason.Table
	why     reason.Message
}

// addrsReleased reports whether the addresses of a task that waits for a node were released.
func addrsReleased(t *state.Task) bool { return len(t.Networks) == 0 && t.Status.Err != "" }

// placeReplacements places those tasks of a group that replace a running task, one by one, and leaves the others in the
// group. The old task does not count towards the limit of replicas. A replacement that is held at READY may also reuse
// the old task's resources and ports, because it starts after that task has stopped.
func (s *scheduler) placeReplacements(g *group) {
	if len(g.rev.changing) == 0 {
		return
	}
	g.tasks = slices.DeleteFunc(g.tasks, func(q queued) bool {
		o := outgoing(q.task.place.tasks, q.task.Task)
		if o == nil || q.task.waits != forNode {
			return false
		}
		old, n := s.b.tasks[o.ID], s.b.node(o.NodeID)
		held := s.order.awaitsOutgoing(s.b.service(o.ServiceID), q.task.Task)
		count := func(by int) {
			if held {
				n.use(old, by)
			}
			if g.rev.maxReplicas > 0 { // otherwise discount does it
				n.by[o.ServiceID] += by
			}
			clear(s.refusals)
		}
		count(-1)
		s.place(&group{rev: g.rev, tasks: []queued{q}})
		count(1)
		return true
	})
}
