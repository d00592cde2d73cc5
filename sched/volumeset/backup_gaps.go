package volumeset

import (
	"cmp"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// reportTime is how long after the start of a task its node has certainly reported its volumes.
const reportTime = 2 * time.Minute

// BackupGaps returns all data of services that goes to no off-site store, by name and node. It reads only the view, so
// it also tells what a backup of the state lacked.
func (p *Planner) BackupGaps() (gaps []state.BackupGap) {
	p.indexReplicas()
	data := p.surveyData()

	for _, n := range p.View.Nodes() {
		items := data.items[n.ID]
		refused := p.selectItems(n, items).refused

		for _, it := range items {
			var g state.BackupGap
			if it.path != "" {
				g = p.pathGap(n, it, refused[it.path])
			} else {
				g.Cause = p.volumeGap(n, it)
			}

			if _, u := it.choice(); g.Cause != "" {
				g.Name, g.Node = cmp.Or(it.path, it.name), n.Name()
				g.Service, g.Target = u.service.Spec.Name, u.Target
				gaps = append(gaps, g)
			}
		}

		gaps = append(gaps, p.newUnnamedGaps(n)...)
	}

	for _, u := range data.unreachable {
		gaps = append(gaps, unreachableGap(u))
	}

	order := func(a, b state.BackupGap) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Service, b.Service))
	}
	slices.SortStableFunc(gaps, order)
	return slices.CompactFunc(gaps, func(a, b state.BackupGap) bool { return order(a, b) == 0 })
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

// unreachableGap returns the gap for data that no node can back up.
func unreachableGap(u use) state.BackupGap {
	g := state.BackupGap{
		Cause: state.GapShared, Name: cmp.Or(u.Path, u.Volume), Service: u.service.Spec.Name, Target: u.Target,
	}

	if u.Kind == state.DataDropped {
		g.Cause, g.Name = state.GapDropped, u.Target
	}
	if u.Backup(u.service.Spec.Labels) == state.BackupDeclined {
		g.Cause = state.GapOptedOut
	}

	return g
}

// pathGap returns why a path of a node is not backed up. It has no Cause if the path is. refused is the
// cause that selectPaths has given, if any.
func (p *Planner) pathGap(n *state.Node, it *item, refused state.GapCause) (g state.BackupGap) {
	found := cmp.Or(machinePath(n, it.path), &state.MachinePath{})
	g.Size = found.Size

	switch choice, _ := it.choice(); {
	case goesOffSite(p.setWithPath(n, it.path)) && found.Err == "":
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
func (p *Planner) volumeGap(n *state.Node, it *item) state.GapCause {
	ordinary := p.View.VolumeSetOf(it.name)
	isOtherVolume := ordinary != nil && ordinary.Holder != n.ID && p.staysInPlace(n, it)
	if (goesOffSite(ordinary) && !isOtherVolume) || goesOffSite(p.View.VolumeSetOn(n.ID, it.name)) {
		return ""
	}

	v := n.Volume(it.name)
	if it.is(state.DataCache) || (v != nil && v.Unchanged) || (v == nil && !it.isWritten()) {
		return ""
	}

	running := slices.IndexFunc(it.uses,
		func(u use) bool { return u.task != nil && u.task.Status.State == swarm.TaskStateRunning })
	choice, _ := it.choice()

	switch {
	case v == nil && running < 0:
		return ""
	case choice == state.BackupDeclined:
		return state.GapOptedOut
	case v == nil && p.Now.Sub(it.uses[running].task.RunningAt) > reportTime:
		return state.GapShared // nodes report only the volumes on their own disks
	case p.storeID() == "":
		return state.GapStateOnly
	}
	return state.GapNotYet
}

func goesOffSite(s *state.VolumeSet) bool { return s != nil && s.Policy.OffSite != "" }
