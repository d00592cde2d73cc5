package locality

import (
	"slices"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// A set in place (state.VolumeSet.InPlace) has no say in where tasks run, until its node is lost. Then its tasks wait
// for it instead of starting empty, and go to the node on which it is restored. The texts are public, so they have the
// names of the set's members, and not their paths.

// restoreTie returns what the sets in place require of a task. It overrides all other ties.
func (m *Map) restoreTie(r *Spec, t *state.Task) Tie {
	var followed *state.VolumeSet
	for _, s := range m.sets {
		if !s.UsedBy(t) || len(s.Volumes) == 0 {
			continue
		}

		if hold := m.whyAwaited(r, t, s); !hold.Empty() {
			return Tie{Hold: hold}
		}
		if m.followsRestore(r, t, s) && (followed == nil || !followed.IsWritten()) {
			followed = s
		}
	}
	if followed == nil {
		return Tie{}
	}

	if hold := m.awaitsUnnamed(t); hold.Exists() {
		return hold
	}

	holder := m.nodes[followed.Holder]
	other := m.setTie(r, t)
	if !other.Exists() && len(followed.Paths) > 0 {
		other = m.NamedTie(r, t)
	}

	switch {
	case !other.Exists() || other.Loose || other.Wait > 0 || onNode(other.Locations, holder):
		return Tie{Locations: []Location{{Node: holder, Volume: followed.Volumes[0]}}}
	case !other.Hold.Empty() || !followed.IsWritten():
		return other
	}

	volume := other.Locations[0]
	return Tie{Hold: reason.Sprintf("waits because %s was restored on %s, and its volume %s is on %s: bring the "+
		"volume with `meshswarm volume move %[3]s --to %[2]s`, or with `meshswarm volume restore` if its node is lost",
		followed.Volumes[0], holder.Name(), volume.Volume, volume.Node.Name())}
}

// whyAwaited returns why a task has to wait for a set that its slot uses, or nothing.
func (m *Map) whyAwaited(r *Spec, t *state.Task, s *state.VolumeSet) reason.Message {
	isForOtherNode := t.NodeID != "" && t.NodeID != destination(s)
	if !s.Open() && !isForOtherNode {
		return reason.Sprintf("waits for the restore of %s on node %s", s.Volumes[0], m.NodeName(destination(s)))
	}

	holder := m.nodes[s.Holder]
	if name := m.vanished(t, s); name != "" && !isForOtherNode {
		return reason.Sprintf("waits for its volume %s, which node %s does not have: `meshswarm volume restore "+
			"%[1]s@%[2]s` continues from a copy; `meshswarm volume create --node %[2]s %[1]s` starts empty", name,
			holder.Name())
	}

	if !m.isLost(s) || !s.Policy.Active() || !m.wouldStartEmpty(r, t, s) {
		return reason.Message{}
	}

	return reason.Sprintf("waits for %s, which was on node %s: `meshswarm volume restore --all` brings it back from "+
		"the backup, and `meshswarm volume rm --force %[1]s@%[2]s` gives it up", s.Volumes[0], s.HolderName)
}

// isLost reports whether a set's holder is lost. A restored swarm shows the nodes of its backup as ready for a while,
// but counts as restored only until one of them returns.
func (m *Map) isLost(s *state.VolumeSet) bool {
	holder := m.nodes[s.Holder]
	if holder == nil || holder.Status.State == swarm.NodeStateDown {
		return true
	}

	restored, isRestoredSwarm := m.cluster.Restored()
	hasArrived := s.Last != nil && s.Last.Err == "" && !s.Last.Since.Before(restored)
	return isRestoredSwarm && s.Recovered && !hasArrived && holder.CreatedAt.Before(restored)
}

// vanished returns a volume of a set with snapshots that its holder no longer has, if the task has to wait for that.
func (m *Map) vanished(t *state.Task, s *state.VolumeSet) string {
	holder, service := m.nodes[s.Holder], m.services[t.ServiceID]
	if len(s.Paths) > 0 || !holder.Answers() || s.Copy(s.Holder).Snapshot == "" {
		return ""
	}
	if service == nil || !waitsForever(service) {
		return ""
	}

	if i := slices.IndexFunc(s.Volumes, func(name string) bool { return holder.Volume(name) == nil }); i >= 0 {
		return s.Volumes[i]
	}
	return ""
}

// wouldStartEmpty reports whether a task would start without the data of a lost set, and nothing else holds it back.
func (m *Map) wouldStartEmpty(r *Spec, t *state.Task, s *state.VolumeSet) bool {
	isRestoredSwarm := m.isRecovering(s)
	hasSnapshot := isRestoredSwarm || s.Copy(state.OffSite).Snapshot != ""

	if n := m.nodes[t.NodeID]; n != nil { // of a global service
		mayGetIt := isRestoredSwarm || n.Name() == s.HolderName
		return hasSnapshot && mayGetIt && n.ID != s.Holder && !m.hasOwnData(r, t, s, n)
	}
	if isRestoredSwarm {
		return true
	}

	// In a running swarm, a volume ties its task by itself, for as long as its service says.
	service := m.services[t.ServiceID]
	if !hasSnapshot || service == nil || !waitsForever(service) {
		return false
	}

	return slices.ContainsFunc(state.Binds(service.Spec.TaskTemplate.ContainerSpec), func(bind mount.Mount) bool {
		member, _ := s.MemberAt(bind.Source)
		return member != "" && dependsOn(service, bind) && !m.anyNodeHas(bind.Source)
	})
}

// dependsOn reports whether a service cannot do with an empty directory at one of its bind mounts.
func dependsOn(service *state.Service, bind mount.Mount) bool {
	if bind.ReadOnly { // nodes look for the path only with this habit
		return state.HabitBinds.In(service.Spec.Labels)
	}

	directory := state.DataPath{Kind: state.PathDirectory, Path: bind.Source}
	isCache := directory.IsCacheFor(service.Spec.TaskTemplate.ContainerSpec)
	return state.RunsOnce(service) && state.TiedByDirectories(service) && !isCache
}

// isRecovering reports whether a lost set was lost with its swarm, and so may belong on any new node.
func (m *Map) isRecovering(lost *state.VolumeSet) bool {
	_, isRestoredSwarm := m.cluster.Restored()
	return isRestoredSwarm || lost.AwaitsRecovery()
}

// hasOwnData reports whether a node has, for a task of a global service, what a lost set had on another.
func (m *Map) hasOwnData(r *Spec, t *state.Task, lost *state.VolumeSet, n *state.Node) bool {
	isCounterpart := func(s *state.VolumeSet) bool {
		return s.Holder == n.ID && s.UsedBy(t) && (len(s.Paths) > 0) == (len(lost.Paths) > 0)
	}
	if slices.ContainsFunc(m.sets, isCounterpart) {
		return true
	}

	if len(lost.Paths) > 0 {
		isRestoredSwarm := m.isRecovering(lost) // then the path is more likely a fresh checkout
		isMissing := func(name string) bool { return n.BindSources[lost.Paths[name]] != state.SourcePresent }
		return !isRestoredSwarm && !slices.ContainsFunc(lost.Volumes, isMissing)
	}

	named := m.Volumes(r, t)
	return len(named) > 0 && !slices.ContainsFunc(named, func(name string) bool { return n.Volume(name) == nil })
}

func (m *Map) anyNodeHas(path string) bool {
	for _, n := range m.nodes {
		if n.Answers() && n.BindSources[path] == state.SourcePresent {
			return true
		}
	}
	return false
}

func waitsForever(s *state.Service) bool {
	_, isLimited := state.VolumeWait(s)
	return !isLimited
}

// followsRestore reports whether a task goes to the node on which a set of its slot was restored. That holds until the
// slot has run there. It goes on for a path that the slot writes to, and while the old node could draw the task back to
// older data.
func (m *Map) followsRestore(r *Spec, t *state.Task, s *state.VolumeSet) bool {
	c, holder, service := s.Last, m.nodes[s.Holder], m.services[t.ServiceID]
	if c == nil || c.Err != "" || t.NodeID != "" || service == nil {
		return false
	}
	if holder == nil || holder.Spec.Availability == swarm.NodeAvailabilityDrain || !r.Allows(holder) {
		return false
	}

	needsIt := s.IsWritten() && waitsForever(service) && (len(s.Paths) == 0 || state.TiedByDirectories(service))
	if !needsIt && (!holder.Answers() || holder.Leaving) {
		return false
	}

	last := m.lastDiskUser(t)
	if last == nil || (last.NodeID == c.From && !last.RunningAt.After(c.Since)) {
		return true
	}

	hasRival := c.From != s.Holder && m.nodes[c.From] != nil
	return last.NodeID == s.Holder && needsIt && (hasRival || len(s.Paths) > 0)
}

// IsRestoredUnder reports whether a task has to stop, because a set in place is being restored on its node.
func (m *Map) IsRestoredUnder(t *state.Task) bool {
	return slices.ContainsFunc(m.sets, func(s *state.VolumeSet) bool {
		return s.UsedBy(t) && s.Change != nil && !s.Open() && s.Holder == t.NodeID && s.Change.To == t.NodeID
	})
}
