package sched

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
	"github.com/meshswarm/meshswarm/sched/volumeset"
)

// owner is the place that a volume was created for, with the service's name, so that a service which is removed and
// created again finds its data. The zero owner is for volumes that were created by hand.
type owner struct {
	service string
	slot    int
}

// followsVolumes reports whether tasks of a revision are placed where their data is.
func (b *board) followsVolumes(r *revisionInfo) bool {
	if len(r.volumes) == 0 {
		return false
	}
	d, limited := state.VolumeWait(b.service(r.ServiceID).service)
	return !limited || d > 0
}

// volume returns a node's volume with this name, or nil.
func (n *nodeInfo) volume(name string) *state.Volume {
	if n == nil || n.node == nil {
		return nil
	}
	return n.node.Volume(name)
}

// has returns a node's volume that a task would use there, or nil.
func (b *board) has(n *nodeInfo, r *revisionInfo, t *state.Task, of func(v *state.Volume) bool) *state.Volume {
	if n == nil || n.node == nil || len(n.node.Volumes) == 0 {
		return nil
	}
	for _, name := range r.volumes {
		if v := n.volume(b.volumeName(name, n, t)); v != nil && of(v) {
			return v
		}
	}
	return nil
}

// volumeName returns the name that a volume would have if the task ran on a node.
func (b *board) volumeName(name string, n *nodeInfo, t *state.Task) string {
	if !strings.Contains(name, "{{") {
		return name
	}
	var labels map[string]string
	if s := b.service(t.ServiceID).service; s != nil {
		labels = s.Spec.Labels
	}
	there := *t
	there.NodeID = n.id
	out, err := state.NewPlaceholders(&there, labels, n.node.Description.Hostname,
		n.node.Description.Platform).Expand(name)
	if err != nil {
		return ""
	}
	return out
}

// volumeNode is a node with data that a task should use.
type volumeNode struct {
	*nodeInfo
	volume string
	with   string // the service that the data is shared with, or "" if it is the task's own
}

// volumeNodes returns the nodes that have the data of a task, or none if there is no data. They are the node with the
// data of its own place, or otherwise the one with data that its service shares with others, or otherwise all nodes on
// which a volume of that name was created by hand, for the task or one of the sharers.
func (b *board) volumeNodes(r *revisionInfo, t *taskInfo, sharers []sharer) []volumeNode {
	if own := b.ownVolumeNode(r, t); len(own) > 0 {
		return own
	}
	if shared := b.sharedVolumeNode(r, sharers); len(shared) > 0 {
		return shared
	}
	made := b.createdVolumeNodes(r, t)
	for _, s := range sharers {
		for _, o := range b.liveTasks(s.rev.ServiceID) {
			if len(made) == 0 {
				made = b.createdVolumeNodes(s.rev, o)
			}
		}
	}
	return made
}

// lastVolumeNode returns the node with the volume that a task of the place used last, if that is known.
func (b *board) lastVolumeNode(r *revisionInfo, t *taskInfo) []volumeNode {
	for _, p := range slices.Backward(b.service(t.ServiceID).diskUsers(t.Task)) {
		if p.ID == t.ID || p.NodeID == "" || !state.TouchedDisk(p) {
			continue
		}
		n := b.nodes[p.NodeID]
		if v := b.has(n, r, t.Task, func(*state.Volume) bool { return true }); v != nil {
			return []volumeNode{{n, v.Name, ""}}
		}
	}
	for _, name := range r.volumes {
		if _, copied := b.copiedVolumes[name]; !copied || t.Slot != 1 {
			continue
		}
		for _, c := range b.copies(name) {
			if slices.Contains(c.node.UsedCopies, state.UsedCopy{Volume: name, Service: t.ServiceName}) {
				return []volumeNode{{c.nodeInfo, name, ""}}
			}
		}
	}
	return nil
}

// ownVolumeNode returns the node where a task of the place ran last, or otherwise the one with the newest volume that
// was created for the place.
func (b *board) ownVolumeNode(r *revisionInfo, t *taskInfo) []volumeNode {
	if last := b.lastVolumeNode(r, t); len(last) > 0 {
		return last
	}
	var best volumeNode
	var newest time.Time
	own := owner{t.ServiceName, t.Slot}
	for _, id := range sorted(b.nodesByOwner[own]) {
		n := b.nodes[id]
		v := b.has(n, r, t.Task, func(v *state.Volume) bool { return v.Service == own.service && v.Slot == own.slot })
		if v != nil && (best.nodeInfo == nil || v.Created.After(newest)) {
			best, newest = volumeNode{n, v.Name, ""}, v.Created
		}
	}
	if best.nodeInfo != nil {
		return []volumeNode{best}
	}
	return nil
}

// createdVolumeNodes returns the nodes with a volume that was created by hand.
func (b *board) createdVolumeNodes(r *revisionInfo, t *taskInfo) []volumeNode {
	var all []volumeNode
	for _, id := range sorted(b.nodesByOwner[owner{}]) {
		n := b.nodes[id]
		if v := b.has(n, r, t.Task, func(v *state.Volume) bool { return v.Service == "" && v.Slot == 0 }); v != nil {
			all = append(all, volumeNode{n, v.Name, ""})
		}
	}
	return all
}

// hasVolumeOn reports whether a task has data on the node where it runs.
func (b *board) hasVolumeOn(n *nodeInfo, t *taskInfo) bool {
	return t.rev != nil && b.followsVolumes(t.rev) &&
		b.has(n, t.rev, t.Task, func(*state.Volume) bool { return true }) != nil
}

// keepVolumes updates the index of volumes after a change of a node.
func (b *board) keepVolumes(id string, old, n *state.Node) {
	if old != nil && n != nil && slices.EqualFunc(old.Volumes, n.Volumes, state.Volume.Equal) {
		return
	}
	if old != nil {
		for _, v := range old.Volumes {
			removeFrom(b.nodesByOwner, owner{v.Service, v.Slot}, id)
			if removeFrom(b.nodesByVolume, v.Name, id); len(b.nodesByVolume[v.Name]) < 2 {
				delete(b.copiedVolumes, v.Name)
			}
		}
	}
	if n != nil {
		for _, v := range n.Volumes {
			addTo(b.nodesByOwner, owner{v.Service, v.Slot}, id)
			if addTo(b.nodesByVolume, v.Name, id); len(b.nodesByVolume[v.Name]) > 1 {
				b.copiedVolumes[v.Name] = struct{}{}
			}
		}
	}
}

// addTo adds a key to one of several sets, and removeFrom removes it.
func addTo[K comparable](sets map[K]set, of K, key string) {
	if sets[of] == nil {
		sets[of] = set{}
	}
	sets[of][key] = struct{}{}
}

func removeFrom[K comparable](sets map[K]set, of K, key string) {
	if delete(sets[of], key); len(sets[of]) == 0 {
		delete(sets, of)
	}
}

// placeByVolumes assigns tasks to the nodes that have their data, or lets them wait. The first of several tasks that
// share data and have none yet is placed where the others fit, too. It returns the tasks that can run anywhere.
func (s *scheduler) placeByVolumes(r *revisionInfo, tasks []queued) (others []queued) {
	b := s.b
	wait, limited := state.VolumeWait(b.service(r.ServiceID).service)
	sharers := b.sharers(r)
	for _, q := range tasks {
		if b.regrouping(sharers) {
			continue // it is placed with them in the next pass
		}
		volumeNodes, hold := b.dataNodes(r, q.task, sharers)
		j := newExplainingRun(r, b.now)
		j.lenient = true // there is no better node to wait for
		if at := s.bestVolumeNode(j, volumeNodes, sharers); at.node != nil {
			s.assignAll(at, q.task, r)
			b.capacity = b.capacity || len(b.copiedVolumes) > 0 && b.single(r.ServiceID) // others may follow it
			continue
		}
		end := b.past(q.task.CreatedAt).Add(wait)
		if len(volumeNodes) == 0 && hold == "" || limited && !end.After(b.now) {
			if at := s.placeWithSharers(r, sharers); at.node != nil {
				s.assignAll(at, q.task, r)
			} else {
				others = append(others, q)
			}
			continue
		}
		if hold == "" && s.regroup(q.task, r, volumeNodes[0], sharers) {
			continue
		}
		if limited {
			b.waitingForVolume.Lower(q.task.ID, end)
		}
		if hold == "" {
			hold = j.whyVolumeNodesRefuse(volumeNodes) + constraintRemedy(r, volumeNodes)
		}
		s.refuse(q.task.Task, hold)
	}
	return others
}

// whyVolumeNodesRefuse returns the status of a task whose data is on nodes that cannot run it.
func (j *filterRun) whyVolumeNodesRefuse(volumeNodes []volumeNode) string {
	n := volumeNodes[0]
	if len(volumeNodes) > 1 {
		return fmt.Sprintf("waits for one of the %d nodes that have its volume %s: %s", len(volumeNodes), n.volume,
			j.explain())
	}
	text := fmt.Sprintf("waits for node %s, which has its volume %s", nodeName(n.nodeInfo), n.volume)
	if n.with != "" {
		text = fmt.Sprintf("waits for node %s, which has volume %s with the data of %s", nodeName(n.nodeInfo), n.volume,
			n.with)
	}
	if !ready(n.nodeInfo, nil) {
		if s := n.node.Status.State; s != swarm.NodeStateReady {
			return fmt.Sprintf("%s and is %s", text, s)
		}
		if n.node.Leaving {
			return text + " and is stopping"
		}
		return fmt.Sprintf("%s and has availability %s", text, n.node.Spec.Availability)
	}
	return text + ": " + j.reasons()
}

// constraintRemedy says what to do if a task's constraints exclude all nodes with its data, so that waiting is futile.
func constraintRemedy(r *revisionInfo, nodes []volumeNode) string {
	switch n := nodes[0]; {
	case slices.ContainsFunc(nodes, func(n volumeNode) bool { return r.constraints.match(n.node) }):
		return ""
	case n.with == "" && len(nodes) == 1:
		return "; change the constraints, or move the data with `meshswarm volume move " + n.volume + " --to NODE`"
	default:
		return "; change the constraints, or create an empty volume with `meshswarm volume create --node NODE " +
			n.volume + "`"
	}
}

// whyWaitsForVolume explains what a task waits for whose data is on another node, and what a user can do.
func (b *board) whyWaitsForVolume(s *serviceInfo, t *state.Task) (string, time.Time) {
	if wait, limited := state.VolumeWait(s.service); limited {
		at := b.past(t.CreatedAt).Add(wait)
		return fmt.Sprintf("%s; starts elsewhere with an empty volume in %s", t.Status.Err,
			at.Sub(b.now).Round(time.Second)), at
	}
	return fmt.Sprintf("%s; to start it elsewhere with an empty volume, set the service label %s=0s",
		t.Status.Err, state.LabelVolumeWait), time.Time{}
}

// volumeSets is what the board knows of volume sets. The holder of a set overrides all other rules about volumes. No
// pass drafts a set, so they are read from the view.
type volumeSets struct {
	b       *board
	view    state.View // at the board's index
	count   int
	plan    volumeset.Plan // the last one
	changed bool           // something that it depends on
}

func newVolumeSets(b *board, v state.View) *volumeSets {
	return &volumeSets{b: b, view: v, count: len(v.VolumeSets()), changed: true}
}

// take marks what the changes of a commit affect. v has them, and perhaps later ones that the board is about to take.
func (x *volumeSets) take(v state.View, changes []state.Change) {
	x.view = v
	for _, ch := range changes {
		kind := cmp.Or(ch.New, ch.Old).Kind()
		x.changed = x.changed || kind != state.KindTask || x.plan.Tasks
		if kind != state.KindVolumeSet {
			continue
		}
		old, _ := ch.Old.(*state.VolumeSet)
		next, _ := ch.New.(*state.VolumeSet)
		if old == nil || next == nil {
			x.count = len(v.VolumeSets())
		} else if old.Holder == next.Holder && old.Open() == next.Open() && old.Policy == next.Policy &&
			old.Behind() == next.Behind() && (old.Change == nil) == (next.Change == nil) &&
			slices.Equal(old.Volumes, next.Volumes) {
			continue
		}
		x.b.capacity = true
		for _, id := range cmp.Or(old, next).Nodes() {
			for _, t := range v.TasksByNode(id) {
				x.b.touchPlace(t.ServiceID, t.Place())
			}
		}
	}
}

// volumes returns the names of a task's local volumes.
func (x *volumeSets) volumes(t *state.Task) (names []string) {
	i := x.b.tasks[t.ID]
	if x.count == 0 || i == nil || i.rev == nil {
		return nil
	}
	n := x.b.nodes[t.NodeID]
	if n == nil || n.node == nil {
		n = &nodeInfo{node: &state.Node{}}
	}
	for _, name := range i.rev.volumes {
		names = append(names, x.b.volumeName(name, n, t))
	}
	return names
}

// of returns the first set that is accepted among those whose volumes a task mounts, with that volume. nil accepts all.
func (x *volumeSets) of(t *state.Task, accept func(*state.VolumeSet) bool) (*state.VolumeSet, string) {
	for _, name := range x.volumes(t) {
		if s := x.view.VolumeSetOf(name); s != nil && (accept == nil || accept(s)) {
			return s, name
		}
	}
	return nil, ""
}

// displaces reports whether a task has to stop, because its volumes leave its node or have left it.
func (x *volumeSets) displaces(t *state.Task) bool {
	if x.count == 0 || state.Rank(t.Status.State) < state.Rank(swarm.TaskStateAssigned) {
		return false
	}
	s, _ := x.of(t, func(s *state.VolumeSet) bool {
		return s.Holder == t.NodeID && !s.Open() || s.FormerOn(t.NodeID) != nil
	})
	return s != nil
}

// retains reports whether a task stays on its drained node until its volumes have been copied to another.
func (x *volumeSets) retains(t *state.Task) bool {
	s, _ := x.of(t, func(s *state.VolumeSet) bool {
		return s.Holder == t.NodeID && (s.Change != nil || s.Policy.Active())
	})
	return s != nil && !x.b.nodes[t.NodeID].node.Leaving
}

func (x *volumeSets) name(node string) string {
	if n := x.view.Node(node); n != nil {
		return n.Name()
	}
	return node
}

// hold returns why a task cannot start on the holder of its first set, apart from the filters, or "".
func (x *volumeSets) hold(t *state.Task, first *state.VolumeSet, volume string) string {
	holder := x.b.nodes[first.Holder]
	for _, name := range x.volumes(t) {
		s := x.view.VolumeSetOf(name)
		switch elsewhere := x.b.copies(name); {
		case s != nil && s.Behind() && s.Change == nil:
			return fmt.Sprintf("waits because its volume %s has changed nodes since the state to which the managers "+
				"were restored: see `meshswarm status`", name)
		case s != nil && !s.Open():
			if s.Change == nil {
				return fmt.Sprintf("waits for its volume %s to arrive on node %s", name, x.name(s.Holder))
			}
			return fmt.Sprintf("waits for the %s of its volume %s to node %s", s.Change.Kind, name, x.name(s.Change.To))
		case holder == nil || holder.node == nil:
			return fmt.Sprintf("waits for its volume %s, which was on a removed node", volume)
		case s != nil && s.Holder != first.Holder,
			s == nil && holder.volume(name) == nil && len(elsewhere) > 0 && x.b.single(t.ServiceID):
			return fmt.Sprintf("waits because no node has all its volumes: move %s to %s, which has %s", name,
				nodeName(holder), volume)
		case s != nil && holder.volume(name) == nil && len(elsewhere) > 0 && s.FormerOn(elsewhere[0].id) == nil:
			return fmt.Sprintf("waits for its volume %s, which node %s does not have: `meshswarm volume restore "+
				"%[1]s` continues from a copy, and `meshswarm volume create --node %[3]s %[1]s` with the one there",
				name, nodeName(holder), nodeName(elsewhere[0].nodeInfo))
		case s != nil && holder.volume(name) == nil:
			return fmt.Sprintf("waits for its volume %s, which node %s does not have: `meshswarm volume restore "+
				"%[1]s` continues from a copy, and `meshswarm volume rm --force %[1]s` starts empty",
				name, nodeName(holder))
		}
	}
	if t.NodeID != "" && t.NodeID != first.Holder {
		return fmt.Sprintf("its volume %s is on node %s, and has copies or is moving", volume, nodeName(holder))
	}
	return ""
}

// apart returns why a single writer does not go to a set's holder, if it has other data under the same name, or "".
func (x *volumeSets) apart(t *taskInfo, s *state.VolumeSet) string {
	for _, last := range x.b.lastVolumeNode(t.rev, t) {
		left := s.FormerOn(last.id) != nil || s.Last != nil && s.Last.From == last.id
		if last.id != s.Holder && !left && slices.Contains(s.Volumes, last.volume) && t.rev.writes(last.volume) &&
			x.b.single(t.ServiceID) {
			return fmt.Sprintf("waits because it has used volume %s on %s, and the one with copies is on %s: give it "+
				"a volume with another name, or remove its own with `meshswarm volume rm --force --node %[2]s %[1]s`",
				last.volume, nodeName(last.nodeInfo), x.name(s.Holder))
		}
	}
	return ""
}

// placeBySets assigns the tasks that mount a volume of a set to its holder, or lets them wait. It returns the others.
func (s *scheduler) placeBySets(r *revisionInfo, tasks []queued) (others []queued) {
	b := s.b
	if b.sets.count == 0 || len(r.volumes) == 0 {
		return tasks
	}
	for _, q := range tasks {
		set, volume := b.sets.of(q.task.Task, nil)
		if set == nil || q.task.waits != forNode {
			others = append(others, q)
			continue
		}
		j := newExplainingRun(r, b.now)
		j.lenient = true // there is no better node to wait for
		hold, holder := cmp.Or(b.sets.hold(q.task.Task, set, volume), b.sets.apart(q.task, set)), b.nodes[set.Holder]
		if hold == "" && j.fits(holder) {
			s.assign(q.task, holder, r)
			continue
		}
		if hold == "" {
			hold = j.whyVolumeNodesRefuse([]volumeNode{{holder, volume, ""}})
		}
		s.refuse(q.task.Task, hold)
	}
	return others
}
