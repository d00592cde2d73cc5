package volumeset

import (
	"cmp"
	"slices"

	"github.com/meshswarm/meshswarm/state"
)

// others returns the names of the nodes that have all of a set's volumes, except its holder and its former holders.
func (p *Planner) others(s *state.VolumeSet) (names []string) {
	for _, n := range p.View.Nodes() {
		if n.ID != s.Holder && s.FormerOn(n.ID) == nil && hasAll(n, s.Volumes) {
			names = append(names, n.Name())
		}
	}
	return names
}

// strayVolume returns a volume on the holder that the set's users mount by name and that is in no set, or "".
func (p *Planner) strayVolume(s *state.VolumeSet, holder *state.Node) string {
	for _, r := range p.users(s) {
		for _, name := range r.Named {
			if holder.Volume(name) != nil && p.View.VolumeSetOf(name) == nil {
				return name
			}
		}
	}
	return ""
}

func (p *Planner) newSet(holder *state.Node, volume string, taken map[string]bool) *state.VolumeSet {
	s := &state.VolumeSet{ID: p.NewID(), Holder: holder.ID, Epoch: 1, Volumes: []string{volume}}
	taken[volume] = true
	p.adjustVolumes(s, taken)
	return s
}

// adjustVolumes adds the volumes on the holder that the set's users also mount, unless another set has them. taken
// lists the volumes that this plan has already added to a set. A volume leaves a set by itself only while there is
// nothing to restore it from.
func (p *Planner) adjustVolumes(s *state.VolumeSet, taken map[string]bool) {
	holder := p.View.Node(s.Holder)
	if holder == nil || s.Arriving {
		return
	}
	if s.Epoch == 1 && !hasSnapshots(s) {
		s.Volumes = slices.DeleteFunc(s.Volumes, func(name string) bool { return holder.Volume(name) == nil })
	}
	onlyForBackup := p.onlyForBackup(s)
	p.joinVolumes(s, taken, func(name string) bool { return !onlyForBackup || p.backsUp(name, holder) })
}

// joinVolumes is the part of adjustVolumes that adds volumes, if they are accepted.
func (p *Planner) joinVolumes(s *state.VolumeSet, taken map[string]bool, accept func(volume string) bool) {
	holder := p.View.Node(s.Holder)
	for i := 0; i < len(s.Volumes); i++ {
		for _, r := range p.mounters[s.Volumes[i]] {
			for _, name := range r.Volumes {
				if taken[name] || holder.Volume(name) == nil {
					continue
				}
				if p.View.VolumeSetOf(name) == nil && accept(name) {
					s.Volumes = append(s.Volumes, name)
					taken[name] = true
				}
			}
		}
	}
	slices.Sort(s.Volumes)
}

// adjustPolicy sets the users, and the policy that satisfies all of them. It reports whether they want the snapshots
// deleted.
func (p *Planner) adjustPolicy(s *state.VolumeSet) (released bool) {
	users := p.users(s)
	s.Users = nil
	if len(users) == 0 && p.awaitsFinal(s) {
		s.Policy.Failover, s.Policy.MaxAge = 0, 0
		// If the secret is gone, the holder may still have its content.
		s.OffSiteSecret = cmp.Or(p.offSiteSecretID(s), s.OffSiteSecret)
		return false
	}
	defer p.chooseKey(s, s.Policy.OffSite)
	s.Policy, s.OffSiteSecret = state.CopyPolicy{}, ""
	for _, r := range users {
		labels, name := r.Service.Spec.Labels, r.Service.Spec.Name
		s.Users = append(s.Users, state.VolumeUser{
			Service: name, Slot: r.Slot, Image: r.Service.Spec.TaskTemplate.ContainerSpec.Image,
			Before: labels[state.LabelVolumeBefore],
		})
		if hasOtherFiles(s, r) {
			p.problem(s, "has copies only of its files on %s: service %s has other files under that name on %s, "+
				"and needs a volume with another name", p.name(s.Holder), name, r.Node.Name())
		}
		own, _ := state.ParseCopyPolicy(labels)
		if !own.Active() {
			released = released || labels[state.LabelVolumeCopies] == "0"
			continue
		}
		if conflicts(s.Policy, own) {
			p.problem(s, "does not get the outside, keep or keepers that service %s asks for, because another of its "+
				"services asks for others: give them the same labels", name)
		}
		s.Policy = merge(s.Policy, own)
		for _, volume := range r.Volumes {
			if other := p.View.VolumeSetOf(volume); other != nil && other.ID != s.ID {
				p.problem(s, "is neither copied at one instant nor moved with volume %s, which service %s also "+
					"mounts: each had copies before", volume, name)
			}
		}
	}
	s.Users = slices.Compact(s.Users)
	for _, r := range users {
		if network := state.OwnNetworkOf(&r.Service.Spec.TaskTemplate); Unfenced(network) && s.Policy.Failover > 0 {
			s.Policy.Failover, s.Policy.MaxAge = 0, 0
			p.problem(s, "has no failover while service %s, which shares the volumes, is in the network %s",
				r.Service.Spec.Name, network)
		}
	}
	if p.View.Node(s.Holder).Answers() && p.lastManagerStops() {
		s.Policy.Failover, s.Policy.MaxAge = 0, 0
	}
	p.addBackup(s)
	s.OffSiteSecret = p.offSiteSecretID(s)
	if s.OffSiteSecret == "" && s.Policy.OffSite != "" {
		p.problem(s, "has no copies outside, because there is no secret %s", s.Policy.OffSite)
	}
	return released && !s.Policy.Active()
}

// hasOtherFiles reports whether a replica runs on another node than a set's holder, with its own files under the name
// of one of the set's volumes.
func hasOtherFiles(s *state.VolumeSet, r *state.Replica) bool {
	n := r.Node
	if !runsElsewhere(r, s.Holder) {
		return false
	}
	if s.FormerOn(n.ID) != nil || s.Behind() {
		return false
	}
	return slices.ContainsFunc(r.Volumes,
		func(name string) bool { return slices.Contains(s.Volumes, name) && n.Volume(name) != nil })
}

// Unfenced reports whether tasks in one of the engine's own networks can have clients that the node cannot cut off.
func Unfenced(ownNetwork string) bool { return ownNetwork != "" && ownNetwork != "none" }

// conflicts reports whether two policies disagree in a setting that merge cannot combine.
func conflicts(a, b state.CopyPolicy) bool {
	offSite := differ(a.OffSite, b.OffSite) || differ(a.OffSiteKeep, b.OffSiteKeep)
	return offSite || differ(a.Keep, b.Keep) || differ(a.Keepers, b.Keepers)
}

func differ(a, b string) bool { return a != "" && b != "" && a != b }

// merge returns the more careful of two policies in each respect.
func merge(a, b state.CopyPolicy) state.CopyPolicy {
	if !a.Active() {
		return b
	}
	a.Copies = max(a.Copies, b.Copies)
	a.Every = min(a.Every, b.Every)
	if !b.AutoPause && (a.AutoPause || b.Pause < a.Pause) { // a pause that adapts accepts any limit
		a.Pause = b.Pause
	}
	a.AutoEvery = a.AutoEvery && b.AutoEvery
	a.AutoPause = a.AutoPause && b.AutoPause
	if a.WAL != state.WALOn && b.WAL != state.WALAlone { // a label counts more than the default
		a.WAL = b.WAL
	}
	if b.Failover > a.Failover {
		a.Failover, a.MaxAge, a.FixedMaxAge = b.Failover, b.MaxAge, b.FixedMaxAge
	}
	switch {
	case a.OffSite == "" && b.OffSite == "": // the interval is for the swarm's store
		a.OffSiteEvery = min(cmp.Or(a.OffSiteEvery, b.OffSiteEvery), cmp.Or(b.OffSiteEvery, a.OffSiteEvery))
	case a.OffSite == "":
		a.OffSiteEvery = b.OffSiteEvery
	case b.OffSite != "":
		a.OffSiteEvery = min(a.OffSiteEvery, b.OffSiteEvery)
	}
	a.OffSiteKeep = cmp.Or(a.OffSiteKeep, b.OffSiteKeep)
	a.Keep = cmp.Or(a.Keep, b.Keep)
	a.OffSite = cmp.Or(a.OffSite, b.OffSite)
	a.Keepers = cmp.Or(a.Keepers, b.Keepers)
	return a
}
