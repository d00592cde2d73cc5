package volumeset

import (
	"fmt"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// A set in place gets another holder only when a user restores it after the loss of its node. The old holder keeps all
// its files, if it ever returns.

// restoreLost is FailOver for a set in place.
func (p *Planner) restoreLost(old *state.VolumeSet, to *state.Node, snapshot string) (state.Op, error) {
	p.indexReplicas()
	s, holder := old.Clone(), p.View.Node(old.Holder)

	switch {
	case s.Change != nil:
		return state.Op{}, p.busy(s, s.Ref())
	case holder.Answers() && len(s.Paths) > 0:
		return state.Op{}, fmt.Errorf("%s is on node %s, which is not lost: restore into another directory with "+
			"--as /DIR. If that node is lost, wait until it is shown as Down", s.Name(), holder.Name())
	case holder.Answers() && (hasAll(holder, s.Volumes) || (to != nil && to.ID != holder.ID)):
		return state.Op{}, fmt.Errorf("node %s has its own volume %s, which never moves: take it back to a snapshot "+
			"with --in-place, or restore into a new volume with --as NAME. If that node is lost, wait until it is "+
			"shown as Down", holder.Name(), s.Name())
	case holder.Answers():
		to = holder // it has lost only the volumes
	case s.OffSiteSecret == "":
		return state.Op{}, fmt.Errorf("%s is no longer backed up: restore it from its store with --outside FILE and "+
			"--as", s.Ref())
	}

	to, err := p.targetFor(s, to)
	if err != nil {
		return state.Op{}, err
	}

	c := p.begin(s, state.ChangeFailover, to.ID)
	c.ByHand, c.Snapshot = true, snapshot
	if s.OffSiteSecret != "" {
		c.Source = state.OffSite
	}
	if restored, ok := p.lostWithSwarm(s); ok {
		c.Lost = restored
	}

	return state.Op{Action: state.Update, Object: s, Expected: s.Modified}, nil
}

// targetFor returns the node on which a lost set is restored. That is the first of: the node that the user has named,
// the one with the other data of its tasks, the one with the holder's hostname, and the only one that can take it. The
// volumes of replicas may go to any node, because their tasks follow.
func (p *Planner) targetFor(s *state.VolumeSet, named *state.Node) (*state.Node, error) {
	beside, err := p.besideSiblings(s, named)
	if err != nil {
		return nil, err
	}

	for _, n := range []*state.Node{beside, p.namesake(s)} {
		if n == nil {
			continue
		}
		if why := p.cannotRestore(s, n); !why.Empty() {
			return nil, fmt.Errorf("%s cannot be restored on node %s, which %s", s.Ref(), n.Name(), why)
		}
		return n, nil
	}

	var free []*state.Node
	var names []string
	var why []reason.Message
	for _, n := range p.withSiblingsFirst(s, p.candidates(s)) {
		no := p.cannotRestore(s, n)
		if no.Empty() && p.awaitsOwnSet(s, n) {
			no = reason.Public("gets back its own")
		}

		if no.Empty() {
			free = append(free, n)
			names = append(names, n.Name())
		} else if n.Answers() {
			why = append(why, reason.Sprintf("%s %s", n.Name(), no))
		}
	}

	isGlobal := slices.ContainsFunc(p.services(s), func(o *state.Service) bool { return o.Mode().PerNode() })
	switch {
	case len(free) == 0:
		return nil, fmt.Errorf("no node can take %s: %s. Add a node, or give it up with `meshswarm volume rm --force "+
			"%[1]s`, which leaves its off-site snapshots", s.Ref(), reasons(why, "the swarm has no other node"))
	case len(free) > 1 && (isGlobal || len(s.Paths) > 0):
		slices.Sort(names)
		return nil, fmt.Errorf("no node is named %s now: choose one of %s with `meshswarm volume restore %s --node "+
			"NODE`", s.HolderName, strings.Join(names, ", "), s.Ref())
	}
	return free[0], nil
}

// namesake returns the node that answers under the name of a set's lost holder, or nil.
func (p *Planner) namesake(s *state.VolumeSet) *state.Node {
	for _, n := range p.View.Nodes() {
		if n.Answers() && n.Name() == s.HolderName {
			return n
		}
	}
	return nil
}

// awaitsOwnSet reports whether a node is the namesake for another lost set with one of the same volumes.
func (p *Planner) awaitsOwnSet(s *state.VolumeSet, n *state.Node) bool {
	isForNode := func(o *state.VolumeSet) bool { return o.HolderName == n.Name() && len(o.Users) > 0 }
	return slices.ContainsFunc(s.Volumes,
		func(name string) bool { return slices.ContainsFunc(p.View.InPlaceSets(name), isForNode) })
}

// cannotRestore returns why a set cannot be restored on a node, or nothing. The node itself checks whether a path is
// free. Bind mounts that it lacks are no obstacle, because a restore may bring them.
func (p *Planner) cannotRestore(s *state.VolumeSet, n *state.Node) reason.Message {
	if why := unavailable(n); why != "" {
		return reason.Public(why)
	}

	for _, name := range s.Volumes {
		if p.isClaimed(s, n, name) {
			return reason.Sprintf("has its own %s", reason.Private(s.Member(name)))
		}
	}
	if own := p.ownKept(s, n); own != "" {
		return reason.Sprintf("has its own unnamed volume %s", own)
	}
	if why := occupied(s, n); why != "" {
		return reason.Public(why)
	}

	for _, service := range p.services(s) {
		if !p.allows(n, service) {
			return reason.Sprintf("does not satisfy the constraints of service %s", service.Spec.Name)
		}
	}

	if name := p.namedAfterHolder(s, n); name != "" {
		return reason.Sprintf("would use the name %s instead (restore with --as %[1]s)", reason.Private(name))
	}
	return reason.Message{}
}

// isClaimed reports whether another set has a volume on a node, or is bringing it there.
func (p *Planner) isClaimed(s *state.VolumeSet, n *state.Node, volume string) bool {
	return slices.ContainsFunc(p.View.InPlaceSets(volume), func(o *state.VolumeSet) bool {
		return o.ID != s.ID && (o.Holder == n.ID || (o.Change != nil && o.Change.To == n.ID))
	})
}

// ownKept returns an unnamed volume that a user of a set has on a node, or is getting there, and that those of the set
// would replace. Otherwise it returns "". Their names are random, so the names alone never collide.
func (p *Planner) ownKept(s *state.VolumeSet, n *state.Node) string {
	if n.ID == s.Holder {
		return ""
	}

	var names []string
	for _, at := range n.Paths {
		if at.Kind == state.PathKept && !at.Unused && !at.IsCacheFor(nil) {
			names = append(names, at.Volume)
		}
	}
	for _, o := range p.View.VolumeSets() { // the node may not have reported these yet
		isComing := o.Change != nil && o.Change.To == n.ID
		if o.InPlace && (isComing || (o.Holder == n.ID && o.WasRestored())) {
			names = append(names, o.Volumes...)
		}
	}

	for _, u := range s.Users {
		isOfUser := func(name string) bool { return state.IsKeptBy(name, u.Service, u.Slot) }
		isRival := func(name string) bool { return isOfUser(name) && !slices.Contains(s.Volumes, name) }

		if i := slices.IndexFunc(names, isRival); i >= 0 && slices.ContainsFunc(s.Volumes, isOfUser) {
			return names[i]
		}
	}
	return ""
}

// namedAfterHolder returns the name that a user of a set would mount on a node in place of a member that is named after
// its holder, or "".
func (p *Planner) namedAfterHolder(s *state.VolumeSet, n *state.Node) string {
	holder := &state.Node{ID: s.Holder, Description: n.Description}
	holder.Description.Hostname = s.HolderName
	target := &state.Node{ID: n.ID, Description: n.Description}

	for _, u := range s.Users {
		service := p.View.ServiceByName(u.Service)
		if service == nil {
			continue
		}

		before, after := state.UsesOf(service, u.Slot, holder), state.UsesOf(service, u.Slot, target)
		for i := range before {
			was, is := before[i].Volume+before[i].Path, after[i].Volume+after[i].Path
			if was != is && slices.Contains(s.Members(), was) {
				return is
			}
		}
	}
	return ""
}

// advanceInPlace is advance for a set in place.
func (p *Planner) advanceInPlace(s *state.VolumeSet) []state.Op {
	from := s.Holder
	p.advance(s) // its changes of other objects concern all volumes with these names
	if s.Holder == from {
		return nil
	}
	return p.afterHandOver(s, from)
}

// afterHandOver completes handOver for a set in place. It returns the changes after which tasks no longer wait for the
// node that it has come from.
func (p *Planner) afterHandOver(s *state.VolumeSet, from string) (ops []state.Op) {
	retireOthers(s)

	has := func(name string) bool {
		member, _ := s.MemberAt(name)
		return member != "" || slices.Contains(s.Volumes, name)
	}

	c := p.View.Cluster().Clone()
	c.LostVolumes = slices.DeleteFunc(c.LostVolumes,
		func(l state.LostVolume) bool { return l.Node == s.HolderName && has(l.Name) })
	if len(c.LostVolumes) != len(p.View.Cluster().LostVolumes) {
		ops = append(ops, state.Op{Action: state.Update, Object: c, Expected: c.Modified})
	}

	if old := p.View.Node(from); old != nil && !old.Answers() { // if it returns, it reports them again
		n := old.Clone()
		n.SetVolumes(slices.DeleteFunc(n.Volumes, func(v state.Volume) bool { return has(v.Name) }))
		n.Claims = slices.DeleteFunc(n.Claims, func(r state.Claim) bool { return has(r.Name) })
		n.Paths = slices.DeleteFunc(n.Paths, func(at state.DataPath) bool {
			return has(at.Volume) || (at.Kind == state.PathDirectory && has(at.Path))
		})
		ops = append(ops, state.Op{Action: state.Update, Object: n, Expected: n.Modified})
	}

	return ops
}

// AdoptInPlace is Adopt for the sets in place. The volume takes the place of the one that the node's lost namesake had,
// or else of the only one that is lost.
func (p *Planner) AdoptInPlace(volume string, n *state.Node) []state.Op {
	lost := slices.DeleteFunc(p.View.InPlaceSets(volume),
		func(s *state.VolumeSet) bool { return p.View.Node(s.Holder) != nil || s.Change != nil })
	if i := slices.IndexFunc(lost, func(s *state.VolumeSet) bool { return s.HolderName == n.Name() }); i >= 0 {
		lost = lost[i : i+1]
	}
	if len(lost) != 1 {
		return nil
	}

	s := lost[0].Clone()
	isMissing := func(name string) bool { return p.isClaimed(s, n, name) || (name != volume && n.Volume(name) == nil) }
	if slices.ContainsFunc(s.Volumes, isMissing) {
		return nil
	}

	from := s.Holder
	p.adopt(s, n)
	return append(p.afterHandOver(s, from), state.Op{Action: state.Update, Object: s, Expected: s.Modified})
}

// GiveUp returns the changes that end a set in place whose data is lost, so that no task waits for it. Its off-site
// snapshots stay.
func (p *Planner) GiveUp(old *state.VolumeSet) []state.Op {
	s := old.Clone()

	var ops []state.Op
	if !p.View.Node(s.Holder).Answers() {
		ops = p.afterHandOver(s, s.Holder)
	}
	dissolve(s)

	return append(ops, state.Op{Action: state.Update, Object: s, Expected: old.Modified})
}

// checkNoPath refuses to move a path of a machine.
func (p *Planner) checkNoPath(volume string) error {
	for _, s := range p.View.InPlaceSets(volume) {
		if at, isPath := s.Paths[volume]; isPath {
			return fmt.Errorf("%s belongs to its machine, and the swarm never moves it: copy it yourself while its "+
				"service is stopped", at)
		}
	}
	return nil
}

// checkReplaceable refuses to take the paths of a machine back to a snapshot.
func checkReplaceable(s *state.VolumeSet) error {
	if len(s.Paths) > 0 {
		return fmt.Errorf("%s belongs to its machine, and the swarm never overwrites it: restore into another "+
			"directory with --as /DIR, or move it away and leave out --in-place", s.Name())
	}
	return nil
}
