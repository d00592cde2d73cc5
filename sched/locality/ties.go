package locality

import (
	"fmt"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// Tie is what a part of a task's data requires of the task: to run on one of certain nodes, or to wait.
type Tie struct {
	// Locations are the nodes with the data. Any of them will do. There are none if Hold is set.
	Locations []Location
	// Hold is why no node is right, and what a user can do.
	Hold reason.Message
	// Loose is set while there is no data yet. The task then prefers the node, but does not wait for it.
	Loose bool
	// Wait is how long after its creation the task gives up the data; zero for never.
	Wait time.Duration
	// Remedy is appended to the reason why the task waits.
	Remedy string
	// Named is set if the data is in named volumes that are in no set. The task is then placed with its sharers.
	Named bool
}

// Exists reports whether the tie demands anything.
func (t Tie) Exists() bool { return len(t.Locations) > 0 || !t.Hold.Empty() }

// MayTie reports whether tasks of a revision can have data at all.
func (m *Map) MayTie(r *Spec) bool {
	if len(r.volumes)+len(r.binds) > 0 {
		return true
	}
	s := m.services[r.ServiceID]
	return s != nil && state.KeepsUnnamed(s.Spec.Labels)
}

// Ties returns what ties a task without a node, the strongest first. A later tie counts only if those before it are
// loose, or their wait is over. A task that was created for one node can only be tied by a volume set.
func (m *Map) Ties(r *Spec, t *state.Task) []Tie {
	ties, isFinal := m.ownTies(r, t)
	if isFinal {
		return ties
	}

	if named := m.NamedTie(r, t); named.Exists() {
		ties = append(ties, named)
	}
	return ties
}

// OwnTies is Ties without the NamedTie, which costs more because it depends on the task's sharers.
func (m *Map) OwnTies(r *Spec, t *state.Task) []Tie {
	ties, _ := m.ownTies(r, t)
	return ties
}

// ownTies returns the ties of a task's volume sets and paths. isFinal is set if its NamedTie does not count.
func (m *Map) ownTies(r *Spec, t *state.Task) (ties []Tie, isFinal bool) {
	if tie := m.restoreTie(r, t); tie.Exists() {
		return []Tie{m.besideRestored(r, t, tie)}, true
	}
	if hold := m.awaitsUnnamed(t); hold.Exists() {
		ties = append(ties, hold)
	}
	if tie := m.setTie(r, t); tie.Exists() {
		return append(ties, m.besideSet(r, t, tie)), true
	}

	s := m.services[t.ServiceID]
	if t.NodeID != "" || s == nil {
		return ties, true
	}

	own := m.tie(m.besideVolumes(r, t, m.pathTie(r, t)), s)
	if t.Files { // the replica would not find what is copied to another node
		own.Loose, own.Wait, own.Remedy = false, 0, ""
	}
	if own.Exists() {
		ties = append(ties, own)
	}
	return ties, false
}

// NamedTie returns the tie of a task's named volumes, whether or not they are in a set. It is empty if there is none.
func (m *Map) NamedTie(r *Spec, t *state.Task) Tie {
	if !m.FollowsVolumes(r) {
		return Tie{}
	}

	tie := m.volumesTie(r, t)
	if !tie.Exists() {
		tie = m.companyTie(r, t)
	}

	tie.Named = true
	if wait, limited := state.VolumeWait(m.services[t.ServiceID]); limited && !t.Files {
		tie.Wait = wait
	}
	if len(tie.Locations) > 0 {
		tie.Remedy = m.constraintRemedy(r, tie.Locations)
	}
	return tie
}

// constraintRemedy says what to do if a task's constraints exclude all nodes with its data, so that waiting is futile.
func (m *Map) constraintRemedy(r *Spec, locations []Location) string {
	if len(allowed(r, locations)) > 0 {
		return ""
	}

	at := locations[0]
	switch others := allowed(r, m.duplicates(at.Volume)); {
	case len(locations) == 1 && at.With == "" && len(others) > 0: // a volume with duplicates cannot move
		return fmt.Sprintf("; change the constraints, or use the duplicate on %s: save this one with `meshswarm "+
			"volume export --node %s %s`, and remove it with `meshswarm volume rm --force --node %[2]s %[3]s`",
			nodeNames(others), at.Node.Name(), at.Volume)
	case len(locations) == 1 && (at.With == "" || m.Shares(r)):
		return "; change the constraints, or move the data with `meshswarm volume move " + at.Volume + " --to NODE`"
	default:
		return "; change the constraints, or create an empty volume with `meshswarm volume create --node NODE " +
			at.Volume + "`"
	}
}

// pathTie returns where a task's directories and kept volumes are.
func (m *Map) pathTie(r *Spec, t *state.Task) pathTie {
	s := m.services[t.ServiceID]
	if s == nil || !m.waits(s.ID) {
		return pathTie{}
	}
	if len(r.binds) == 0 && !state.KeepsUnnamed(s.Spec.Labels) {
		return pathTie{}
	}

	at := m.movedUnnamed(t)
	if at.node == nil || at.loose {
		found := m.claimedPath(r, t)
		if found.node == nil {
			found = m.choosePath(r, t)
		}
		if at.node == nil || (!found.loose && found != pathTie{}) {
			at = found
		}
	}

	return m.withLostDirectory(r, t, at)
}

// besideVolumes adjusts the tie of a task's path to the tie of its named volumes. Named volumes take precedence, except
// that the task waits if they are on another node than a path that it needs.
func (m *Map) besideVolumes(r *Spec, t *state.Task, at pathTie) pathTie {
	if at.node == nil || !m.FollowsVolumes(r) {
		return at
	}

	named := m.NamedTie(r, t)
	if named.Loose || !named.Exists() {
		if at.loose && (m.Shares(r) || len(m.Sharers(r)) > 0) {
			return pathTie{}
		}
		return at
	}
	if onNode(named.Locations, at.node) {
		if at.path.Kind == state.PathKept && len(named.Locations) == 1 {
			return pathTie{} // the named volume demands the same node, and says for how long
		}
		return at
	}
	isNeeded := at.path.Kind == state.PathDirectory || at.isNeeded(m.services[r.ServiceID])
	if !named.Hold.Empty() || at.loose || !isNeeded {
		return pathTie{}
	}
	return at.apartFrom(named.Locations[0])
}

// wait returns how long a task of a service waits for its path, or false if it waits without limit.
func (at pathTie) wait(s *state.Service) (time.Duration, bool) {
	if at.path.Kind == state.PathDirectory {
		return state.VolumeWait(s)
	}
	return state.WaitForUnnamed(&s.Spec)
}

// tie returns the Tie of a path, for a task of a service.
func (m *Map) tie(at pathTie, s *state.Service) Tie {
	tie := Tie{Hold: at.hold, Loose: at.loose}
	if at.node != nil && at.hold.Empty() {
		tie.Locations = []Location{{Node: at.node, Volume: at.path.Path}}
	}
	if !tie.Exists() {
		return Tie{}
	}

	tie.Wait, _ = at.wait(s)
	switch {
	case tie.Wait > 0:
		tie.Remedy = fmt.Sprintf("; after %s it starts elsewhere without these files", tie.Wait)
	case at.path.Kind == state.PathDirectory:
		tie.Remedy = "; to start it elsewhere without these files, or with a copy that you have put there, set the " +
			"service label " + state.LabelSharedBinds + "=true"
	case at.node != nil:
		tie.Remedy = m.keptRemedy(at, s)
	}
	return tie
}

// ChoosesForAll reports whether the node of a revision's first task becomes the node of its other replicas.
func (m *Map) ChoosesForAll(r *Spec) bool { return m.Shares(r) || len(m.projectVolumesOf(r)) > 0 }

// HasOwnVolume reports whether a task's slot has data in a named volume.
func (m *Map) HasOwnVolume(r *Spec, t *state.Task) bool {
	isClaimed := func(source string) bool { return len(m.claimed(t, source, 0, t.Slot)) > 0 }
	return slices.ContainsFunc(r.volumes, isClaimed) || len(m.createdForSlot(t, r.volumes)) > 0
}

// CanGoAlong reports whether a task may be assigned to whichever node a service that shares its volumes gets.
func (m *Map) CanGoAlong(r *Spec, t *state.Task) bool {
	if set, _ := m.SetOf(r, t, nil); set != nil {
		return false
	}
	return !slices.ContainsFunc(m.Ties(r, t), func(tie Tie) bool { return !tie.Loose && len(tie.Locations) < 2 })
}

// HasDataOn reports whether a task has files on a node that its successors would follow. n may be nil.
func (m *Map) HasDataOn(n *state.Node, r *Spec, t *state.Task) bool {
	if !m.waits(t.ServiceID) {
		return false
	}
	p, found := m.pathOn(n, r, t)
	hasFiles := found && m.holdsBack(n, t, p)
	return hasFiles || m.VolumeOn(n, r, t) != nil
}

// Stays reports whether the successor of a task would return to its node, so that a rebalance cannot move it.
func (m *Map) Stays(n *state.Node, r *Spec, t *state.Task) bool {
	_, found := m.pathOn(n, r, t)
	followsPath := found && m.waits(t.ServiceID)
	return followsPath || m.Shares(r) || m.HasDataOn(n, r, t)
}

// Unreported reports whether a task follows named volumes, none of which its node has reported yet. n may be nil.
func (m *Map) Unreported(n *state.Node, r *Spec, t *state.Task) bool {
	return m.FollowsVolumes(r) && !slices.ContainsFunc(r.volumes, func(name string) bool {
		return n != nil && m.inventory.Find(n.ID, m.volumeName(name, n, t)).Exists()
	})
}

// keepsTasks reports whether the tasks of a node go on running there.
func keepsTasks(n *state.Node) bool {
	return n.Status.State != swarm.NodeStateDown && n.Spec.Availability != swarm.NodeAvailabilityDrain && !n.Leaving
}
