package volumeset

import (
	"maps"
	"slices"

	"github.com/meshswarm/meshswarm/state"
)

// The swarm's backup sends volumes to its store, although no service has asked for copies. It must not change where
// tasks run. So a set that exists only for it (state.VolumeSet.BackupOnly) has just the volumes that tie their tasks to
// one node anyway, and gives up a volume as soon as that is no longer so. A set in place has the others (inplace.go).

// storeID returns the ID of the swarm's store, or "" if the swarm's backup includes no volumes.
func (p *Planner) storeID() string {
	if c := p.View.Cluster(); c != nil {
		return c.Backups.StoreID()
	}
	return ""
}

// owners returns the replicas whose labels decide about the backup of a volume: its writers, or else its readers.
func (p *Planner) owners(volume string) []*state.Replica {
	all := p.mounters[volume]
	writers := slices.DeleteFunc(slices.Clone(all), func(r *state.Replica) bool { return !r.Writes(volume) })
	if len(writers) == 0 {
		return all
	}
	return writers
}

// wants reports whether a volume of a service belongs in the swarm's backup.
func wants(s *state.Service, d state.Data) bool { return d.Backup(s.Spec.Labels) == state.BackupAlways }

// wantedBy reports whether a replica wants one of its volumes in the swarm's backup.
func wantedBy(r *state.Replica, volume string) bool {
	uses := slices.DeleteFunc(r.Uses(), func(u state.Use) bool { return u.Volume != volume })
	if len(uses) == 0 && state.IsKeptBy(volume, r.Service.Spec.Name, r.Slot) { // no node says where it is mounted
		return wants(r.Service, state.Data{Kind: state.DataUnnamed})
	}
	return slices.ContainsFunc(uses, func(u state.Use) bool { return u.Choice() == state.BackupAlways })
}

// wanted reports whether one of a volume's owners wants it in the swarm's backup.
func (p *Planner) wanted(volume string) bool {
	return slices.ContainsFunc(p.owners(volume), func(r *state.Replica) bool { return wantedBy(r, volume) })
}

func (p *Planner) allows(n *state.Node, s *state.Service) bool {
	placement := s.Revision().Spec.Placement
	return placement == nil || p.Filters.Satisfies(n, placement.Constraints)
}

// spreader returns a service that a set would tie to the volume's node although it may now run elsewhere, or nil.
func (p *Planner) spreader(volume string, holder *state.Node) *state.Service {
	all := p.mounters[volume]
	usedThere := slices.ContainsFunc(all, func(r *state.Replica) bool { return p.allows(holder, r.Service) })
	for _, r := range all {
		pinnedElsewhere := usedThere && !p.allows(holder, r.Service)
		if state.Spreads(r.Service, volume) || runsElsewhere(r, holder.ID) || pinnedElsewhere {
			return r.Service
		}
	}
	return nil
}

// backsUp reports whether a volume on a node belongs in a set that is BackupOnly.
func (p *Planner) backsUp(volume string, holder *state.Node) bool {
	v := holder.Volume(volume)
	hasData := v != nil && !v.Unchanged
	return hasData && p.wanted(volume) && p.spreader(volume, holder) == nil
}

// backupHolder returns the node whose named volume would be backed up, or nil.
func (p *Planner) backupHolder(volume string) *state.Node {
	for _, r := range p.mounters[volume] {
		if slices.Contains(r.Named, volume) && hasAll(r.Node, []string{volume}) {
			return r.Node
		}
	}
	return nil
}

// planBackups creates the sets for the named volumes that only the swarm's backup covers.
func (p *Planner) planBackups(taken map[string]bool) {
	if p.storeID() == "" {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(p.mounters)) {
		hasSet := taken[name] || p.View.VolumeSetOf(name) != nil
		if hasSet || slices.ContainsFunc(p.mounters[name], replicaAsks) {
			continue
		}
		if len(p.usage.NodesWithData(name)) == 0 || !p.wanted(name) {
			continue
		}
		holder := p.backupHolder(name)
		if !holder.Answers() || !p.backsUp(name, holder) || p.siblingMoves(name) {
			p.plan.Tasks = true
			continue
		}
		s := &state.VolumeSet{ID: p.NewID(), Holder: holder.ID, Epoch: 1, Volumes: []string{name}, BackupOnly: true}
		taken[name] = true
		p.create(s, taken)
	}
}

// siblingMoves reports whether a volume may have to join a set that accepts no volumes now, because it is changing
// nodes.
func (p *Planner) siblingMoves(volume string) bool {
	for _, r := range p.mounters[volume] {
		for _, name := range r.Volumes {
			if s := p.View.VolumeSetOf(name); s != nil && (s.Change != nil || s.Arriving) {
				return true
			}
		}
	}
	return false
}

// onlyForBackup reports whether a set is BackupOnly, and none of its services has begun to ask for copies.
func (p *Planner) onlyForBackup(s *state.VolumeSet) bool {
	return s.BackupOnly && !slices.ContainsFunc(p.users(s), replicaAsks)
}

// atRest reports whether a set's volumes are on its holder, and the nodes have had time to report its last change.
func (p *Planner) atRest(s *state.VolumeSet) bool {
	if !p.View.Node(s.Holder).Answers() || !s.Open() || len(s.Former) > 0 {
		return false
	}
	return s.Last == nil || p.due(s.Last.Since.Add(linger))
}

// releaseVolumes removes the volumes that no longer belong in a set that is BackupOnly. A volume that no service mounts
// stays, so that a stack which is deployed again continues its snapshots.
func (p *Planner) releaseVolumes(s *state.VolumeSet) {
	holder := p.View.Node(s.Holder)
	if !p.onlyForBackup(s) || !hasAll(holder, s.Volumes) || !p.atRest(s) {
		return
	}
	s.Volumes = slices.DeleteFunc(s.Volumes,
		func(name string) bool { return len(p.mounters[name]) > 0 && !p.backsUp(name, holder) })
}

// addBackup makes the swarm's store the off-site store of a set whose services name no other. On entry, s.Policy is
// what the services ask for.
func (p *Planner) addBackup(s *state.VolumeSet) {
	if s.Policy.Active() {
		s.BackupOnly = false
	}
	if p.storeID() == "" || s.Policy.OffSite != "" || !slices.ContainsFunc(s.Volumes, p.wanted) {
		return
	}
	if s.Policy.Active() {
		s.Policy = s.Policy.WithSwarmStore()
		return
	}
	holder := p.View.Node(s.Holder)
	fits := func(volume string) bool { return holder != nil && p.backsUp(volume, holder) }
	if !s.BackupOnly && !slices.ContainsFunc(s.Volumes, fits) {
		return
	}
	for _, r := range p.users(s) {
		if slices.ContainsFunc(s.Volumes, func(volume string) bool { return wantedBy(r, volume) }) {
			s.Policy = merge(s.Policy, state.BackupPolicy(r.Service.Spec.Labels))
		}
	}
	s.BackupOnly = true
}

// offSiteSecretID returns the OffSiteSecret for a set's policy, or "" if there is no such store.
func (p *Planner) offSiteSecretID(s *state.VolumeSet) string {
	if s.Policy.OffSite == state.SwarmStore {
		return p.storeID()
	}
	if secret := p.View.SecretByName(s.Policy.OffSite); secret != nil {
		return secret.ID
	}
	return ""
}

// chooseKey gives a set its own key when it begins to use a store. A set whose stored snapshots have the shared key
// keeps it, because a new key would mean uploading everything again. before is the set's Policy.OffSite until now.
func (p *Planner) chooseKey(s *state.VolumeSet, before string) {
	if s.OwnKey || s.Policy.OffSite == "" {
		return
	}
	isFirst := before == "" && s.Copy(state.OffSite).Snapshot == ""
	if isFirst || s.Policy.OffSite == state.SwarmStore {
		s.OwnKey = true
		s.Copies = slices.DeleteFunc(s.Copies, func(c state.VolumeCopy) bool { return c.Node == state.OffSite })
	}
}

// takeAlong adds the other volumes of its services to a set that is BackupOnly and about to move.
func (p *Planner) takeAlong(s *state.VolumeSet) error {
	added := map[string]bool{}
	p.joinVolumes(s, added, func(string) bool { return true })
	for _, name := range slices.Sorted(maps.Keys(added)) {
		if on := p.usage.NodesWithData(name); len(on) > 1 {
			return severalVolumes(name, on)
		}
	}
	return nil
}
