package volumeset

import (
	"cmp"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/state"
)

// reportTime is how long after the start of a task its node has certainly reported its volumes.
const reportTime = 2 * time.Minute

// BackupGaps returns all data of services that goes to no off-site store, by name and node. It reads only the view, so
// it also tells what a backup of the state lacked.
func (p *Planner) BackupGaps() (gaps []state.BackupGap) {
	p.indexReplicas()

	for _, n := range p.View.Nodes() {
		members := membersOf(p.replicas[n.ID])
		refused := p.selectMembers(n, members).refused
		for _, m := range members {
			gaps = append(gaps, p.memberGap(n, m, refused[m.path]))
		}

		gaps = append(gaps, p.newUnnamedGaps(n)...)
	}

	for _, s := range p.View.Services() {
		gaps = append(gaps, p.unreachableGaps(s)...)
	}
	for name := range p.mounters {
		gaps = append(gaps, p.unclaimedGaps(name)...)
	}
	gaps = slices.DeleteFunc(gaps, func(g state.BackupGap) bool { return g.Cause == "" })

	order := func(a, b state.BackupGap) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Service, b.Service))
	}
	slices.SortStableFunc(gaps, order)
	return slices.CompactFunc(gaps, func(a, b state.BackupGap) bool { return order(a, b) == 0 })
}

// memberGap returns why a volume or path of a node is not backed up. It has no Cause if it is.
func (p *Planner) memberGap(n *state.Node, m *member, refused state.GapCause) (g state.BackupGap) {
	if m.path != "" {
		g = p.pathGap(n, m, refused)
	} else {
		g.Cause = p.volumeGap(n, m)
	}

	_, u := m.choice()
	g.Name, g.Node = cmp.Or(m.path, m.name), n.Name()
	g.Service, g.Target = u.Service.Spec.Name, u.Target
	return g
}

// unclaimedGaps returns the gaps for a volume that was filled before the first task of its services. No set can have it
// until the leader has sent a task there.
func (p *Planner) unclaimedGaps(volume string) (gaps []state.BackupGap) {
	mounters := p.mounters[volume]
	if slices.ContainsFunc(mounters, func(r *state.Replica) bool { return r.Node != nil }) {
		return nil
	}

	m := findMember(membersOf(mounters), volume)
	for _, n := range p.usage.NodesWithData(volume) {
		if m != nil && p.allows(n, mounters[0].Service) {
			gaps = append(gaps, p.memberGap(n, m, ""))
		}
	}
	return gaps
}

// newUnnamedGaps returns a gap for each unnamed volume of a node that may have data which the node has not reported
// yet. A rehearsal right after a deploy would otherwise pass without it.
func (p *Planner) newUnnamedGaps(n *state.Node) (gaps []state.BackupGap) {
	if p.storeID() == "" {
		return nil
	}

	for _, at := range n.Paths {
		s := p.View.ServiceByName(at.Service)
		if s == nil || !at.AwaitsFirstLook(&s.Spec, p.Now) {
			continue
		}

		data := state.Data{Kind: state.DataUnnamed, Target: at.Path}
		if data.Backup(s.Spec.Labels) == state.BackupAlways {
			gaps = append(gaps, state.BackupGap{
				Cause: state.GapNotYet, Name: at.Volume, Node: n.Name(), Service: at.Service, Target: at.Path,
			})
		}
	}

	return gaps
}

// unreachableGaps returns the gaps for a service's data that no node can back up.
func (p *Planner) unreachableGaps(s *state.Service) (gaps []state.BackupGap) {
	replicas := p.usage.Replicas(s)
	for _, r := range replicas {
		if r.Node == nil && r != replicas[0] {
			continue
		}

		for _, u := range slices.DeleteFunc(r.Uses(), canBackUp) {
			gaps = append(gaps, unreachableGap(u))
		}
	}
	return gaps
}

func unreachableGap(u state.Use) state.BackupGap {
	g := state.BackupGap{
		Cause: state.GapShared, Name: cmp.Or(u.Path, u.Volume), Service: u.Service.Spec.Name, Target: u.Target,
	}

	if u.Kind == state.DataDropped {
		g.Cause, g.Name = state.GapDropped, u.Target
	}
	if u.Choice() == state.BackupDeclined {
		g.Cause = state.GapOptedOut
	}

	return g
}

// pathGap returns why a path of a node is not backed up. It has no Cause if the path is. refused is the
// cause that selectPaths has given, if any.
func (p *Planner) pathGap(n *state.Node, m *member, refused state.GapCause) (g state.BackupGap) {
	found := cmp.Or(machinePath(n, m.path), &state.MachinePath{})
	g.Size = found.Size

	set := p.setWithPath(n, m.path)
	switch choice, _ := m.choice(); {
	case found.Special:
	case goesOffSite(set) && (found.Err == "" || set.IsJustRestored(p.Now)):
	case choice == state.BackupDeclined:
		g.Cause = state.GapOptedOut
	case p.storeID() == "" && refused != state.GapShared:
		g.Cause = state.GapStateOnly
	case refused != "":
		g.Cause = refused
	default:
		g.Cause, g.Err = state.GapNotYet, found.Err
	}

	return g
}

// volumeGap returns why a volume of a node is not backed up, or "" if it is, or has no data.
func (p *Planner) volumeGap(n *state.Node, m *member) state.GapCause {
	ordinary := p.View.VolumeSetOf(m.name)
	isOtherVolume := ordinary != nil && ordinary.Holder != n.ID && p.staysInPlace(n, m)
	if (goesOffSite(ordinary) && !isOtherVolume) || goesOffSite(p.View.VolumeSetOn(n.ID, m.name)) {
		return ""
	}

	v := n.Volume(m.name)
	if m.is(state.DataCache) || (v != nil && v.Unchanged) || (v == nil && !m.isWritten()) {
		return ""
	}

	replicas := p.replicas[n.ID]
	running := slices.IndexFunc(replicas, func(r *state.Replica) bool {
		return r.Runs() && slices.ContainsFunc(m.uses, func(u state.Use) bool { return u.Service == r.Service })
	})
	choice, _ := m.choice()

	switch {
	case v == nil && running < 0:
		return ""
	case choice == state.BackupDeclined:
		return state.GapOptedOut
	case v == nil && p.Now.Sub(replicas[running].Task.RunningAt) > reportTime:
		return state.GapShared // nodes report only the volumes on their own disks
	case p.storeID() == "":
		return state.GapStateOnly
	}
	return state.GapNotYet
}

func goesOffSite(s *state.VolumeSet) bool { return s != nil && s.Policy.OffSite != "" }
