package former

import (
	"slices"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// For a service with state.SharesVolumes, a named volume is one volume on one node, and all tasks that mount it run
// there. A volume that no task has changed holds no data. It only keeps its running tasks together on its node, because
// any of them may write to it later.

func (m *Map) isShared(serviceID string) bool {
	_, shared := m.shared[serviceID]
	return shared
}

// Shares reports whether a revision mounts volumes that all replicas of its service share.
func (m *Map) Shares(r *Spec) bool { return len(r.plain) > 0 && m.isShared(r.ServiceID) }

// sharedTie is NamedTie for a revision that Shares.
func (m *Map) sharedTie(r *Spec, t *state.Task) Tie {
	if tie := m.ownTie(r, t); tie.Exists() {
		return tie
	}
	if tie := m.groupTie(r, t); tie.Exists() {
		return tie
	}
	if linked := m.linkedVolumeNode(r); len(linked) > 0 {
		return Tie{Places: linked}
	}
	for _, name := range r.plain {
		if n := m.recordedNode(state.Claim{Service: t.ServiceName, Name: name}); n != nil {
			return Tie{Places: []Place{{Node: n, Volume: name}}, Loose: true}
		}
	}
	return Tie{}
}

// ownTie returns the nodes that are right for all named volumes of a task.
func (m *Map) ownTie(r *Spec, t *state.Task) Tie {
	var ties []Tie
	for _, name := range r.plain {
		ties = append(ties, m.find(r, t, name))
	}
	if own := r.templates(); len(own.volumes) > 0 {
		ties = append(ties, m.templateTie(own, t))
	}
	var all Tie
	for _, tie := range ties {
		switch {
		case !tie.Hold.Empty():
			return tie
		case !tie.Exists():
		case !all.Exists():
			all = tie
		default:
			first, next := all.Places[0], tie.Places[0]
			all.Places = slices.DeleteFunc(all.Places, func(at Place) bool { return !onNode(tie.Places, at.Node) })
			if len(all.Places) == 0 {
				return Tie{Hold: reason.Sprintf("waits because no node has all its volumes: %s is on %s, and %s "+
					"on %s; bring them to one node with `meshswarm volume move %[3]s --to %[2]s`",
					first.Volume, first.Node.Name(), next.Volume, nodeNames(tie.Places))}
			}
		}
	}
	return all
}

// templateTie returns where a slot has its own volumes. r mounts no others.
func (m *Map) templateTie(r *Spec, t *state.Task) Tie {
	if at := m.recordedVolumes(r, t); len(at) > 0 {
		return Tie{Places: at}
	}
	for _, l := range m.lostVolumes(r, t) {
		return m.lostTie(r, l)
	}
	if at := m.ownVolumeNode(r, t); len(at) > 0 {
		return Tie{Places: at}
	}
	return Tie{Places: m.createdVolumeNodes(r, t)}
}

// find returns where a shared volume is for a task. The tie is empty if the volume can be created anywhere.
func (m *Map) find(r *Spec, t *state.Task, name string) Tie {
	if n := m.recordedNode(state.Claim{Service: t.ServiceName, Name: name}); data(n, name) != nil {
		return Tie{Places: []Place{{Node: n, Volume: name}}}
	}
	if l := m.lostShared(r, name); l != nil {
		return m.lostTie(r, l)
	}
	duplicates := slices.DeleteFunc(m.nodesWith(name), func(at Place) bool { return m.belongsToOthers(r, at) })
	inUse := m.inUse(r, t, name)
	if len(inUse) == 0 {
		// The service may have run without state.SharesVolumes before it was removed.
		used := state.UsedDuplicate{Volume: name, Service: t.ServiceName}
		inUse = slices.DeleteFunc(slices.Clone(duplicates),
			func(at Place) bool { return !slices.Contains(at.Node.UsedDuplicates, used) })
	}
	allowed := func(all []Place) []Place {
		return slices.DeleteFunc(slices.Clone(all), func(at Place) bool { return !r.Allows(at.Node) })
	}
	for _, choice := range [][]Place{allowed(inUse), allowed(duplicates), inUse, duplicates} {
		switch {
		case len(choice) == 1, len(choice) > 1 && m.interchangeable(choice):
			return Tie{Places: choice}
		case len(choice) > 1:
			return Tie{Hold: whyChoose(choice)}
		}
	}
	return Tie{}
}

// interchangeable reports whether a task may use any of several duplicates.
func (m *Map) interchangeable(all []Place) bool {
	unreported := func(at Place) bool { return at.get() == nil }
	return !slices.ContainsFunc(all, unreported) && m.alike(all) && !mayBeStale(all)
}

// inUse returns the nodes on which the tasks that t has to run beside use a volume, or have data in it.
func (m *Map) inUse(r *Spec, t *state.Task, name string) (all []Place) {
	for _, id := range m.Mounters(name) {
		if !m.Single(id) {
			continue
		}
		if r.writes(name) && m.Apart(r, m.current(id)) {
			continue
		}
		with := m.services[id].Spec.Name
		if n := m.recordedNode(state.Claim{Service: with, Name: name}); data(n, name) != nil && !onNode(all, n) {
			all = append(all, Place{n, name, with})
		}
		for _, user := range m.tasks.Live(id) {
			n, spec := m.nodes[user.NodeID], m.spec(user)
			mounts := spec != nil && slices.Contains(spec.plain, name)
			if n == nil || !mounts || onNode(all, n) {
				continue
			}
			goesOn := keepsTasks(n) && !replaces(t, user)
			if goesOn || data(n, name) != nil {
				all = append(all, Place{n, name, with})
			}
		}
	}
	return all
}

// replaces reports whether old stops for t, now or later in an update.
func replaces(t, old *state.Task) bool {
	if t.ServiceID != old.ServiceID || t.Hook || old.Hook {
		return false
	}
	return t.Slot == old.Slot || t.SpecVersion != old.SpecVersion
}

// belongsToOthers reports whether a writer ignores a duplicate, because it belongs to a global service of the writer's
// stack, or to a service that is Apart.
func (m *Map) belongsToOthers(r *Spec, at Place) bool {
	if !r.writes(at.Volume) {
		return false
	}
	id := m.user(at.Volume, at.With)
	if id == "" || id == r.ServiceID {
		return false
	}
	if m.services[id].Mode().PerNode() {
		return m.ofSibling(r, at)
	}
	return !r.Allows(at.Node) && m.Apart(r, m.current(id))
}

// Apart reports whether the constraints of two services leave no node for both, as with the members of a cluster. Each
// then writes to a volume of its own. y may be nil.
func (m *Map) Apart(x, y *Spec) bool {
	if y == nil || x.ServiceID == y.ServiceID {
		return false
	}
	if len(x.constraints()) == 0 || len(y.constraints()) == 0 {
		return false
	}
	if slices.Equal(x.constraints(), y.constraints()) {
		return false
	}
	for _, n := range m.nodes {
		if x.Allows(n) && y.Allows(n) {
			return false
		}
	}
	return true
}

// lostShared returns the entry of a shared volume that was on a removed node, and that its service still misses.
func (m *Map) lostShared(r *Spec, name string) *state.LostVolume {
	for i := range m.cluster.LostVolumes {
		l := &m.cluster.LostVolumes[i]
		if l.Name != name || data(m.recordedNode(state.Claim{Service: l.Service, Name: name}), name) != nil {
			continue
		}
		if id := m.user(name, l.Service); id == "" || !r.writes(name) || !m.Apart(r, m.current(id)) {
			return l
		}
	}
	return nil
}

func (m *Map) lostTie(r *Spec, l *state.LostVolume) Tie {
	switch back := m.replacements(r, l); len(back) {
	case 0:
		return Tie{Hold: whyLost(l)}
	case 1:
		return Tie{Places: back}
	default:
		return Tie{Hold: whyChoose(back)}
	}
}

// groupTie returns the tie of a task whose own volumes could be created anywhere. The task goes where another replica
// or sharer runs, or to the node for which one is waiting. Otherwise that task could not join it later.
func (m *Map) groupTie(r *Spec, t *state.Task) Tie {
	for _, member := range append([]Sharer{{r, r.plain[0]}}, m.Sharers(r)...) {
		for _, other := range m.tasks.Live(member.Spec.ServiceID) {
			makesWay := other.NodeID != "" && replaces(t, other)
			if other.ID == t.ID || m.spec(other) == nil || makesWay {
				continue
			}
			if tie := m.boundFor(other); len(tie.Places) == 1 {
				return Tie{Places: []Place{{tie.Places[0].Node, member.Volume, other.ServiceName}}, Wait: tie.Wait}
			}
		}
	}
	return Tie{}
}

// boundFor returns the node where a task goes on running, or where its own data requires it to start.
func (m *Map) boundFor(t *state.Task) Tie {
	r := m.spec(t)
	if set, _ := m.SetOf(r, t, nil); set != nil {
		if n := m.nodes[destination(set)]; n != nil {
			return Tie{Places: []Place{{Node: n}}}
		}
	}
	if n := m.nodes[t.NodeID]; n != nil && keepsTasks(n) {
		return Tie{Places: []Place{{Node: n}}}
	}
	if !m.Shares(r) {
		return Tie{Places: m.ownVolumeNode(r, t)}
	}
	if tie := m.ownTie(r, t); tie.Exists() {
		return tie
	}
	if at := m.pathTie(r, t); !at.loose {
		return m.tie(at, m.services[t.ServiceID])
	}
	return Tie{}
}

// Left reports whether the other users of a task's shared volumes have moved to another node while its node was lost.
// The task must not run again, or the volume would exist twice.
func (m *Map) Left(r *Spec, t *state.Task) bool {
	if !m.Shares(r) {
		return false
	}
	n := m.nodes[t.NodeID]
	return slices.ContainsFunc(r.plain, func(name string) bool {
		at := m.find(r, t, name).Places
		return len(at) > 0 && !onNode(at, n)
	})
}
