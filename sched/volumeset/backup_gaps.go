package volumeset

import (
	"cmp"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/raft/state"
)

// BackupGaps returns the volumes with data that services use and that go to no off-site store, by name.
func (p *Planner) BackupGaps() (gaps []state.BackupGap) {
	p.findPlaces()
	for _, n := range p.View.Nodes() {
		for _, v := range n.Volumes {
			s := p.View.VolumeSetOf(v.Name)
			goesOffSite := s != nil && s.Policy.OffSite != ""
			if v.Unchanged || goesOffSite {
				continue
			}
			if cause, service := p.whyNoBackup(n, v); service != nil {
				gaps = append(gaps, state.BackupGap{Cause: cause, Name: v.Name, Service: service.Spec.Name})
			}
		}
	}
	slices.SortStableFunc(gaps, func(a, b state.BackupGap) int { return cmp.Compare(a.Name, b.Name) })
	return slices.CompactFunc(gaps, func(a, b state.BackupGap) bool { return a.Name == b.Name })
}

// whyNoBackup returns why a node's volume is not backed up, and the service to blame. The service is nil for an unused
// volume.
func (p *Planner) whyNoBackup(n *state.Node, v state.Volume) (state.GapCause, *state.Service) {
	if owners := p.owners(v.Name); len(owners) > 0 {
		return p.whyNotNamed(n, v.Name, owners)
	}
	service := p.View.ServiceByName(v.Service)
	if service == nil || service.PendingDelete {
		return "", nil
	}
	for _, path := range n.Paths {
		if path.Volume == v.Name && !path.Unused && path.KeptFor(&service.Spec) {
			if state.Spreads(service, v.Name) {
				return unlessOptedOut(service, whySpreads(service)), service
			}
			return p.whyNotCovered(service), service
		}
	}
	task := &state.Task{ServiceID: service.ID, ServiceName: v.Service, Slot: v.Slot, NodeID: n.ID}
	c := service.Spec.TaskTemplate.ContainerSpec
	namedAfterNode := slices.ContainsFunc(state.LocalVolumes(c),
		func(name string) bool { return strings.Contains(name, ".Node.") })
	if namedAfterNode && slices.Contains(state.TaskVolumes(task, c, service.Spec.Labels, n.Description), v.Name) {
		return unlessOptedOut(service, state.GapPerNode), service
	}
	return "", nil
}

func (p *Planner) whyNotNamed(n *state.Node, volume string, owners []*place) (state.GapCause, *state.Service) {
	i := slices.IndexFunc(owners, func(at *place) bool { return state.WantsBackup(at.service.Spec.Labels) })
	owner := owners[max(i, 0)].service
	cause := p.whyNotCovered(owner)
	if cause == state.GapOptedOut || slices.ContainsFunc(p.places[volume], asksAt) {
		return cause, owner
	}
	spreader := p.spreader(volume, cmp.Or(p.backupHolder(volume), n))
	if spreader == nil {
		return cause, owner
	}
	return whySpreads(spreader), spreader
}

func whySpreads(s *state.Service) state.GapCause {
	if _, mayStartEmpty := state.VolumeWait(s); mayStartEmpty {
		return state.GapMayBeLost
	}
	return state.GapPerNode
}

// whyNotCovered returns why a volume is not backed up although nothing in its placement prevents that.
func (p *Planner) whyNotCovered(owner *state.Service) state.GapCause {
	switch {
	case p.storeID() == "":
		return unlessOptedOut(owner, state.GapStateOnly)
	case !state.WantsBackup(owner.Spec.Labels):
		return unlessOptedOut(owner, state.GapNoStack)
	}
	return state.GapNotYet
}

func unlessOptedOut(owner *state.Service, cause state.GapCause) state.GapCause {
	if owner.Spec.Labels[state.LabelVolumeBackup] == "false" {
		return state.GapOptedOut
	}
	return cause
}
