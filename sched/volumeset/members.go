package volumeset

import (
	"cmp"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// place is a slot of a service, with the local volumes that its task mounts.
type place struct {
	service *state.Service
	slot    int
	volumes []string
	node    string // of its newest task that should run, if that has one
}

// asks reports whether a service asks for copies.
func asks(s *state.Service) bool {
	hasLabel := s.Spec.Labels[state.LabelVolumeCopies] != "" || s.Spec.Labels[state.LabelVolumeOffSite] != ""
	if s.PendingDelete || !hasLabel {
		return false
	}
	policy, _ := state.ParseCopyPolicy(s.Spec.Labels)
	return policy.Active()
}

// findPlaces indexes the places of all services by their volumes. A slot counts while it has a task or a set.
func (p *Planner) findPlaces() {
	p.places = map[string][]*place{}
	known := map[string][]int{}
	sets := p.View.VolumeSets()
	for _, s := range sets {
		for _, u := range s.Users {
			known[u.Service] = append(known[u.Service], u.Slot)
		}
	}
	for _, s := range p.View.Services() {
		c := s.Spec.TaskTemplate.ContainerSpec
		mayHaveKept := state.KeepsUnnamed(s.Spec.Labels) && len(sets) > 0
		if s.PendingDelete || (len(state.LocalVolumes(c)) == 0 && !mayHaveKept) {
			continue
		}
		newest := map[int]*state.Task{}
		var slots []int
		for _, t := range p.View.TasksByService(s.ID) {
			if state.Rank(t.DesiredState) > state.Rank(swarm.TaskStateComplete) {
				continue
			}
			if o := newest[t.Slot]; o == nil || o.Version.Index < t.Version.Index {
				newest[t.Slot] = t
				slots = append(slots, t.Slot)
			}
		}
		slices.Sort(slots)
		var seen []string
		for _, slot := range slices.Concat(slots, known[s.Spec.Name], []int{1}) {
			task := &state.Task{ServiceID: s.ID, ServiceName: s.Spec.Name, Slot: slot}
			at := &place{service: s, slot: slot}
			at.volumes = state.TaskVolumes(task, c, s.Spec.Labels, swarm.NodeDescription{})
			if mayHaveKept {
				at.volumes = append(at.volumes, keptInSets(sets, task, at.volumes)...)
			}
			key := strings.Join(at.volumes, "/")
			if slices.Contains(seen, key) {
				continue
			}
			seen = append(seen, key)
			if newest[slot] != nil {
				at.node = newest[slot].NodeID
			}
			for _, name := range at.volumes {
				p.places[name] = append(p.places[name], at)
			}
		}
	}
}

// having returns the nodes that have data in a volume. If none has, it returns those where tasks use it unchanged.
func (p *Planner) having(name string) []*state.Node {
	var changed, used []*state.Node
	recorded := func(r state.Claim) bool { return r.Name == name }
	for _, n := range p.View.Nodes() {
		switch v := n.Volume(name); {
		case v == nil:
		case !v.Unchanged:
			changed = append(changed, n)
		case state.IsKept(name) || slices.ContainsFunc(n.Claims, recorded):
			used = append(used, n)
		}
	}
	if len(changed) == 0 {
		return used
	}
	return changed
}

// holderOf returns the node that has all volumes of a place: that of its task, or else the only one, if the
// service may run there. A worker can report any volume, and a holder gets the secret of the off-site store.
func (p *Planner) holderOf(at *place) *state.Node {
	n := p.View.Node(at.node)
	if n == nil {
		n = p.onlyNodeFor(at)
	}
	if !hasAll(n, at.volumes) {
		return nil
	}
	return n
}

// onlyNodeFor returns the only node with the first volume of a place, if the service may run there and none of the
// volumes is lost. Otherwise it returns nil.
func (p *Planner) onlyNodeFor(at *place) *state.Node {
	all := p.having(at.volumes[0])
	if len(all) != 1 || p.lost(at.volumes) {
		return nil
	}
	if !p.Filters.Refusal(all[0], []*state.Service{at.service}, ignoreRoom).Empty() {
		return nil
	}
	return all[0]
}

func hasAll(n *state.Node, volumes []string) bool {
	return n != nil && !slices.ContainsFunc(volumes, func(name string) bool { return n.Volume(name) == nil })
}

// others returns the names of the nodes that have all of a set's volumes, except its holder and its former holders.
func (p *Planner) others(s *state.VolumeSet) (names []string) {
	for _, n := range p.View.Nodes() {
		if n.ID != s.Holder && s.FormerOn(n.ID) == nil && hasAll(n, s.Volumes) {
			names = append(names, n.Name())
		}
	}
	return names
}

// strayVolume returns a volume on the holder that the set's users mount and that is in no set, or "".
func (p *Planner) strayVolume(s *state.VolumeSet, holder *state.Node) string {
	for _, at := range p.users(s) {
		for _, name := range at.volumes {
			if holder.Volume(name) != nil && p.View.VolumeSetOf(name) == nil {
				return name
			}
		}
	}
	return ""
}

// lost reports whether one of the volumes was on a removed node. What other nodes have may then be older.
func (p *Planner) lost(volumes []string) bool {
	return slices.ContainsFunc(p.View.Cluster().LostVolumes,
		func(l state.LostVolume) bool { return slices.Contains(volumes, l.Name) })
}

func (p *Planner) newSet(holder *state.Node, volume string, taken map[string]bool) *state.VolumeSet {
	s := &state.VolumeSet{ID: p.NewID(), Holder: holder.ID, Epoch: 1, Volumes: []string{volume}}
	taken[volume] = true
	p.adjustVolumes(s, taken)
	return s
}

// users returns the places that mount a volume of the set, by service.
func (p *Planner) users(s *state.VolumeSet) (all []*place) {
	for _, name := range s.Volumes {
		all = append(all, p.places[name]...)
	}
	slices.SortFunc(all, func(a, b *place) int {
		return cmp.Or(strings.Compare(a.service.Spec.Name, b.service.Spec.Name), cmp.Compare(a.slot, b.slot))
	})
	return slices.Compact(all)
}

func (p *Planner) services(s *state.VolumeSet) (all []*state.Service) {
	if s.InPlace {
		return p.inPlaceServices(s)
	}
	if s.Unnamed {
		if service := p.View.ServiceByName(s.Users[0].Service); service != nil && !service.PendingDelete {
			return []*state.Service{service}
		}
		return nil
	}
	for _, at := range p.users(s) {
		all = append(all, at.service)
	}
	return slices.Compact(all)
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
	p.joinKept(s, taken, func(service *state.Service, d state.Data) bool {
		return !onlyForBackup || (p.backsUpKept(service) && d.Backup(service.Spec.Labels) == state.BackupAlways)
	})
}

// joinVolumes is the part of adjustVolumes that adds volumes, if they are accepted.
func (p *Planner) joinVolumes(s *state.VolumeSet, taken map[string]bool, accept func(volume string) bool) {
	holder := p.View.Node(s.Holder)
	for i := 0; i < len(s.Volumes); i++ {
		for _, at := range p.places[s.Volumes[i]] {
			for _, name := range at.volumes {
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
	for _, at := range users {
		labels, name := at.service.Spec.Labels, at.service.Spec.Name
		s.Users = append(s.Users, state.VolumeUser{
			Service: name, Slot: at.slot, Image: at.service.Spec.TaskTemplate.ContainerSpec.Image,
			Before: labels[state.LabelVolumeBefore],
		})
		if n := p.View.Node(at.node); hasOtherFiles(s, n, at.volumes) {
			p.problem(s, "has copies only of its files on %s: service %s has other files under that name on %s, "+
				"and needs a volume with another name", p.name(s.Holder), name, n.Name())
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
		for _, volume := range at.volumes {
			if other := p.View.VolumeSetOf(volume); other != nil && other.ID != s.ID {
				p.problem(s, "is neither copied at one instant nor moved with volume %s, which service %s also "+
					"mounts: each had copies before", volume, name)
			}
		}
	}
	for _, at := range users {
		if network := state.OwnNetworkOf(&at.service.Spec.TaskTemplate); Unfenced(network) && s.Policy.Failover > 0 {
			s.Policy.Failover, s.Policy.MaxAge = 0, 0
			p.problem(s, "has no failover while service %s, which shares the volumes, is in the network %s",
				at.service.Spec.Name, network)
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

// hasOtherFiles reports whether a node other than the holder has its own files under the name of one of the volumes
// that belong to a set.
func hasOtherFiles(s *state.VolumeSet, n *state.Node, volumes []string) bool {
	if n == nil || n.ID == s.Holder {
		return false
	}
	if s.FormerOn(n.ID) != nil || s.Behind() {
		return false
	}
	return slices.ContainsFunc(volumes,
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
