package sched

import (
	"iter"
	"path"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/reason"
	"github.com/meshswarm/meshswarm/raft/state"
	"github.com/meshswarm/meshswarm/sched/internal/placement"
)

// boardTasks implements placement.Tasks.
type boardTasks struct{ b *board }

func (x boardTasks) Live(serviceID string) (tasks []*state.Task) {
	for _, t := range x.b.liveTasks(serviceID) {
		tasks = append(tasks, t.Task)
	}
	return tasks
}

func (x boardTasks) InPlace(t *state.Task) []*state.Task {
	return x.b.services[t.ServiceID].tasksIn(t.Place())
}

func (x boardTasks) DiskUsers(t *state.Task) []*state.Task {
	return x.b.services[t.ServiceID].diskUsers(t)
}

func (x boardTasks) On(nodeID string) iter.Seq[*state.Task] {
	return func(yield func(*state.Task) bool) {
		for _, t := range x.b.nodes[nodeID].tasks {
			if !yield(t.Task) {
				return
			}
		}
	}
}

// liveTasks returns a service's tasks that should run and have not ended, by place, the newest of each first.
func (b *board) liveTasks(serviceID string) []*taskInfo {
	var out []*taskInfo
	places := b.services[serviceID].places
	for _, p := range sortedPlaces(places) {
		for _, t := range slices.Backward(places[p].tasks) {
			if live(t) && !state.Terminal(t.Status.State) {
				out = append(out, b.tasks[t.ID])
			}
		}
	}
	return out
}

// nodeOfTask returns the node of a task, or nil.
func (b *board) nodeOfTask(t *state.Task) *state.Node {
	if n := b.nodes[t.NodeID]; n != nil {
		return n.node
	}
	return nil
}

// recordData drafts the changes of the records of where data lives.
func (b *board) recordData() {
	nodes := b.data.Changes()
	if len(nodes) > 0 {
		b.together()
	}
	for _, n := range nodes {
		b.put(n)
	}
}

// placeByData assigns tasks to the nodes that have their data, or lets them wait. It returns the others.
func (s *scheduler) placeByData(r *revisionInfo, tasks []queued) []queued {
	if !s.b.data.MayTie(r.data) {
		return tasks
	}
	// Tasks with a set or a path get their nodes first, because their ties also decide where a new named volume goes.
	tasks = s.placeEach(r, tasks, s.followOwn)
	if !s.b.data.FollowsVolumes(r.data) {
		return tasks
	}
	return s.placeEach(r, tasks, s.followNamed)
}

// placeEach returns the tasks that place has neither assigned nor told to wait.
func (s *scheduler) placeEach(r *revisionInfo, tasks []queued, place func(*revisionInfo, *taskInfo) bool) []queued {
	var others []queued
	for _, q := range tasks {
		if q.task.waits != forNode {
			continue // it was placed with a task that shares its volumes
		}
		if !place(r, q.task) {
			others = append(others, q)
		} else if s.b.data.Shares(r.data) {
			s.b.recordData() // the next replica reads the record
		}
	}
	return others
}

// followOwn follows the ties of a task's sets and paths. It returns false if none of them holds the task.
func (s *scheduler) followOwn(r *revisionInfo, t *taskInfo) bool {
	return slices.ContainsFunc(s.b.data.Ties(r.data, t.Task), func(tie placement.Tie) bool {
		return !tie.Named && s.follow(tie, r, t, nil)
	})
}

// followNamed places a task by its named volumes. The first of several tasks that share volumes and have none yet is
// placed where the others fit, too. It returns false if the task can run anywhere.
func (s *scheduler) followNamed(r *revisionInfo, t *taskInfo) bool {
	b := s.b
	if t.NodeID != "" {
		return false
	}
	sharers := b.data.Sharers(r.data)
	if b.regrouping(sharers) {
		return true // it is placed with them in the next pass
	}
	if tie := b.data.NamedTie(r.data, t.Task); tie.Exists() && s.follow(tie, r, t, sharers) {
		return true
	}
	at := s.placeWithSharers(r, sharers)
	if at.node != nil {
		s.assignAll(at, t, r)
	}
	return at.node != nil
}

// follow assigns a task to the best node of a tie, or lets it wait for one. It returns false if the tie is loose, or
// the task has waited long enough.
func (s *scheduler) follow(tie placement.Tie, r *revisionInfo, t *taskInfo, sharers []placement.Sharer) bool {
	b := s.b
	j := newExplainingRun(r, b.now)
	j.lenient = !tie.Loose // there is no better node to wait for
	if at := s.bestPlace(j, tie.Places, sharers); at.node != nil {
		s.assignAll(at, t, r)
		if tie.Named && b.data.HasDuplicates() && b.data.Single(r.ServiceID) {
			b.capacity = true // other tasks may follow this one
		}
		return true
	}
	end := b.past(t.CreatedAt).Add(tie.Wait)
	waitIsOver := tie.Wait > 0 && !end.After(b.now)
	if tie.Loose || waitIsOver {
		return false
	}
	if tie.Named && tie.Hold.Empty() && s.regroup(t, r, tie.Places[0], sharers) {
		return true
	}
	if tie.Wait > 0 {
		b.waitingForVolume.Lower(t.ID, end)
	}
	why := tie.Hold
	if why.Empty() {
		why = j.whyPlacesRefuse(b.nodes[tie.Places[0].Node.ID], tie.Places)
	}
	s.refuse(t.Task, reason.Sprintf("%s%s", why, tie.Remedy))
	return true
}

// whyPlacesRefuse returns the status of a task whose data is on nodes that cannot run it. n is the first of them.
func (j *filterRun) whyPlacesRefuse(n *nodeInfo, places []placement.Place) reason.Message {
	at := places[0]
	if len(places) > 1 {
		return reason.Sprintf("waits for one of the %d nodes that have its volume %s: %s", len(places), at.Volume,
			j.explain())
	}
	text := reason.Sprintf("waits for node %s, which has its volume %s", nodeName(n), at.Volume)
	if path.IsAbs(at.Volume) {
		text = reason.Sprintf("waits for node %s, which has its files in %s", nodeName(n), reason.Private(at.Volume))
	} else if at.With != "" {
		text = reason.Sprintf("waits for node %s, which has volume %s with the data of %s", nodeName(n), at.Volume,
			at.With)
	}
	switch {
	case ready(n.node):
		return reason.Sprintf("%s: %s", text, j.reasons())
	case n.node.Status.State != swarm.NodeStateReady:
		return reason.Sprintf("%s and is %s", text, n.node.Status.State)
	case n.node.Leaving:
		return reason.Sprintf("%s and is stopping", text)
	}
	return reason.Sprintf("%s and has availability %s", text, n.node.Spec.Availability)
}
