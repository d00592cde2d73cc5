package sched

import (
	"path"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/sched/locality"
	"github.com/meshswarm/meshswarm/sched/volumeset"
	"github.com/meshswarm/meshswarm/state/reason"
)

// writeClaims drafts the claims that have to change. They are stored before the tasks of the same pass, or with them.
func (s *scheduler) writeClaims() {
	nodes := s.b.data.Changes()
	if len(nodes) > 0 {
		s.draft.together()
	}
	for _, n := range nodes {
		if !s.b.isSetAside(n) {
			s.draft.put(n)
		}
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
			s.writeClaims() // the next replica goes to them
		}
	}
	return others
}

// followOwn places a task by its volume sets and paths, or lets it wait for them. It returns false if none of them ties
// the task to a node.
func (s *scheduler) followOwn(r *revisionInfo, t *taskInfo) bool {
	return slices.ContainsFunc(s.b.data.OwnTies(r.data, t.Task), func(tie locality.Tie) bool {
		return s.follow(tie, r, t, nil)
	})
}

// followNamed places a task by its named volumes. The first of several tasks that share volumes and have none yet is
// placed where the others fit, too. It returns false if the task can run anywhere.
func (s *scheduler) followNamed(r *revisionInfo, t *taskInfo) bool {
	if t.NodeID != "" {
		return false
	}
	sharers := s.b.data.Sharers(r.data)
	if s.room.regrouping(sharers) {
		return true // it is placed with them in the next pass
	}
	if tie := s.b.data.NamedTie(r.data, t.Task); tie.Exists() && s.follow(tie, r, t, sharers) {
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
func (s *scheduler) follow(tie locality.Tie, r *revisionInfo, t *taskInfo, sharers []locality.Sharer) bool {
	b := s.b
	j := newExplainingRun(r, b.now)
	j.lenient = !tie.Loose // there is no better node to wait for
	if at := s.room.bestLocation(j, tie.Locations, sharers); at.node != nil {
		s.assignAll(at, t, r)
		return true
	}
	end := b.past(t.CreatedAt).Add(tie.Wait)
	waitIsOver := tie.Wait > 0 && !end.After(b.now)
	if tie.Loose || waitIsOver {
		return false
	}
	if tie.Named && tie.Hold.Empty() && s.regroup(t, r, tie.Locations[0], sharers) {
		return true
	}
	if tie.Wait > 0 {
		s.waits.Lower(t.ID, end)
	}
	why := tie.Hold
	if why.Empty() {
		why = j.whyNodesRefuse(b.nodes[tie.Locations[0].Node.ID], tie.Locations)
	}
	s.refuse(t.Task, reason.Sprintf("%s%s", why, tie.Remedy))
	return true
}

// whyNodesRefuse returns the status of a task whose data is on nodes that cannot run it. n is the first of them.
func (j *filterRun) whyNodesRefuse(n *nodeInfo, locations []locality.Location) reason.Message {
	at := locations[0]
	if len(locations) > 1 {
		return reason.Sprintf("waits for one of the %d nodes that have its volume %s: %s", len(locations),
			at.Volume, j.explain())
	}
	text := reason.Sprintf("waits for node %s, which has its volume %s", nodeName(n), at.Volume)
	if path.IsAbs(at.Volume) {
		text = reason.Sprintf("waits for node %s, which has its files in %s", nodeName(n), reason.Private(at.Volume))
	} else if at.With != "" {
		text = reason.Sprintf("waits for node %s, which has volume %s with the data of %s", nodeName(n), at.Volume,
			at.With)
	}
	switch {
	case ready(n.node) && !path.IsAbs(at.Volume) && j.lacksDevice(n):
		return reason.Sprintf("%s: %s; if the device is on another node, run `meshswarm volume move --to NODE %s`",
			text, j.reasons(), at.Volume)
	case ready(n.node):
		return reason.Sprintf("%s: %s", text, j.reasons())
	case n.node.Status.State != swarm.NodeStateReady:
		return reason.Sprintf("%s and is %s", text, n.node.Status.State)
	case n.node.Leaving:
		return reason.Sprintf("%s and is stopping", text)
	}
	return reason.Sprintf("%s and has availability %s", text, n.node.Spec.Availability)
}

// placeWithSharers chooses a node for a task whose shared data does not exist yet, or that has waited for it long
// enough: the node where a sharer runs, or otherwise one that can run most of the waiting sharers. If it chooses none,
// the task can run anywhere.
func (s *scheduler) placeWithSharers(r *revisionInfo, sharers []locality.Sharer) nodeChoice {
	j := newFilterRun(r, s.b.now)
	for _, o := range sharers {
		for _, t := range s.b.liveTasks(o.Spec.ServiceID) {
			if n := s.b.nodes[t.NodeID]; n != nil && j.fits(n) {
				return nodeChoice{node: n}
			}
		}
	}
	waitingSharers := s.room.waitingSharers(sharers)
	if coming := s.room.comingSharers(r); len(coming) > 0 {
		suitable := slices.DeleteFunc(slices.Clone(s.classes.nodes), func(n *nodeInfo) bool {
			return slices.ContainsFunc(coming, func(o locality.Sharer) bool { return !o.Spec.Allows(n.node) })
		})
		if at := s.room.mostRoom(j, suitable, waitingSharers); at.node != nil {
			return at
		}
	}
	if len(waitingSharers) > 0 || s.b.data.ChoosesForAll(r.data) {
		return s.room.mostRoom(j, s.classes.nodes, waitingSharers)
	}
	return nodeChoice{}
}

// assignAll assigns a task to a node, together with the sharers that fit there.
func (s *scheduler) assignAll(at nodeChoice, t *taskInfo, r *revisionInfo) {
	s.assign(t, at.node, r)
	for _, o := range at.along {
		s.assign(o, at.node, o.rev)
	}
}

// regroup evicts a task's sharers from their node if that has no room for the task, and another node can run them all.
// That is possible as long as none has started: a stack's services are created one after another, and the first is
// placed before the others exist. It reports whether they were evicted. Then all are placed together in the next pass.
func (s *scheduler) regroup(t *taskInfo, r *revisionInfo, at locality.Location, sharers []locality.Sharer) bool {
	var all, leave []*taskInfo
	for _, o := range sharers {
		for _, t := range s.b.liveTasks(o.Spec.ServiceID) {
			onOtherNode := t.NodeID != "" && t.NodeID != at.Node.ID
			if t.rev == nil || onOtherNode {
				return false
			}
			if s.room.mayHaveStarted(t) || !s.room.replaceable(t) {
				return false
			}
			all = append(all, t)
			if t.NodeID != "" {
				leave = append(leave, t)
			}
		}
	}
	j := newFilterRun(r, s.b.now)
	fitsAll := func(n *nodeInfo) bool { return j.fits(n) && len(s.room.fitBeside(n, r, all)) == len(all) }
	if len(leave) == 0 || !slices.ContainsFunc(s.classes.nodes, fitsAll) {
		return false
	}
	for _, o := range leave {
		why := "its node has no room for " + t.ServiceName + ", which shares its volumes"
		s.draft.evict(o.Task, "moved before it began", why)
	}
	return true
}

// placeMounted assigns nodes to tasks with cluster volumes, one after another, because the node of one may determine
// where the next can run.
func (s *scheduler) placeMounted(r *revisionInfo, tasks []queued) {
	for i, t := range tasks {
		g := s.ranker.candidates(newFilterRun(r, s.b.now), placing)
		if g.empty() && len(s.b.held) > 0 {
			j := newFilterRun(r, s.b.now)
			j.lenient = true
			g = s.ranker.candidates(j, placing)
		}
		if g.empty() {
			s.refuseAll(tasks[i:], s.whyNone(r))
			return
		}
		s.assign(t.task, g.best().node, r)
	}
}

// awaitSnapshots lets the tasks of a service's new spec wait while a set takes a snapshot of the data before the
// change. It returns the others.
func (s *scheduler) awaitSnapshots(r *revisionInfo, tasks []queued) []queued {
	service := s.b.service(r.ServiceID).service
	if s.b.sets.count == 0 || service == nil {
		return tasks
	}
	if !s.b.data.MayTie(r.data) && service.PreStart == nil {
		return tasks
	}
	sets := s.b.view.VolumeSets()
	return slices.DeleteFunc(slices.Clone(tasks), func(q queued) bool {
		ofNewSpec := q.task.Hook || q.task.SpecVersion == service.SpecVersion
		if q.task.waits != forNode || !ofNewSpec {
			return false
		}
		volumes := s.b.data.Volumes(r.data, q.task.Task)
		for _, set := range sets {
			mounts := slices.ContainsFunc(volumes, func(name string) bool { return slices.Contains(set.Volumes, name) })
			if set.InPlace {
				mounts = set.UsedBy(q.task.Task)
			}
			if volumeset.AwaitsSnapshot(s.b.view, set, service, mounts) {
				s.refuse(q.task.Task, reason.Sprintf("waits for a snapshot of volume %s", set.PublicName()))
				return true
			}
			if why := volumeset.WhyNoSnapshot(s.b.view, set, q.task.Task, mounts); !why.Empty() {
				s.refuse(q.task.Task, why)
				return true
			}
		}
		return false
	})
}

// awaitsAnswers reports whether a group has to wait because nodes are still looking for its paths.
func (s *scheduler) awaitsAnswers(g *group) bool {
	rule := &g.rev.bindRule
	if len(rule.needed)+len(rule.preferred) == 0 {
		return false
	}
	oldest := slices.MinFunc(g.tasks, func(x, y queued) int { return byAge(x.task.Task, y.task.Task) }).task
	end := s.b.past(oldest.CreatedAt).Add(answerPatience)
	isOpen := func(need bindNeed) bool { return g.rev.survey(need.path).silent != nil }
	if !end.After(s.b.now) || !slices.ContainsFunc(slices.Concat(rule.needed, rule.preferred), isOpen) {
		return false
	}
	s.waits.Lower(oldest.ID, end)
	return true
}
