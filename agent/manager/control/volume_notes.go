package control

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/sched"
	"github.com/meshswarm/meshswarm/state"
)

// volumeWarnings returns warnings that a service's tasks may not find the data that its author expects. It leaves out
// warnings that also applied to the old spec; old is nil for a new service.
func volumeWarnings(v state.View, s, old *state.Service) []string {
	notes := volumeNotes(v, s, old == nil)
	if old == nil {
		return notes
	}
	if len(notes) > 0 {
		before := volumeNotes(v, old, false)
		notes = slices.DeleteFunc(notes, func(note string) bool { return slices.Contains(before, note) })
	}
	for _, n := range v.Nodes() {
		for _, p := range n.Paths {
			if p.KeptFor(&old.Spec) && p.LeftBy(&s.Spec) {
				notes = append(notes, fmt.Sprintf("service %s no longer gets its files in %s, which stay in "+
					"volume %s on %s: %s", s.Spec.Name, p.Path, p.Volume, n.Name(), p.KeptRemedy()))
			}
			gainsReplicas := state.RunsOnce(old) && !state.RunsOnce(s)
			if gainsReplicas && p.KeptFor(&s.Spec) && !p.Unused {
				notes = append(notes, fmt.Sprintf("the new replicas of service %s do not see its files in %s, because "+
					"each has its own volume there: to share them, mount a volume there that has `name: %s` in the "+
					"top-level volumes", s.Spec.Name, p.Path, p.Volume))
			}
		}
	}
	return append(notes, copyLosses(v, s, old)...)
}

// copyLosses warns of the replication, failover, backups or retention that an update takes from a service's volumes.
// That happens by accident when a deploy drops labels that were added by hand.
func copyLosses(v state.View, s, old *state.Service) (notes []string) {
	was, _ := state.ParseCopyPolicy(old.Spec.Labels)
	now, _ := state.ParseCopyPolicy(s.Spec.Labels)
	lost := func(what, label, key string) {
		notes = append(notes, fmt.Sprintf("service %s: %s; if you did not mean that, set the label %s=%s again, or "+
			"x-copies.%s in its Compose file", s.Spec.Name, what, label, old.Spec.Labels[label], key))
	}
	if was.Copies > 0 && now.Copies == 0 {
		lost("its volumes are no longer copied to other nodes", state.LabelVolumeCopies, "count")
	} else if was.Failover > 0 && now.Failover == 0 {
		lost("it no longer fails over automatically", state.LabelVolumeFailover, "failover")
	}
	hasSwarmStore := v.Cluster() != nil && v.Cluster().Backups.StoreID() != "" && state.WantsBackup(s.Spec.Labels)
	if was.OffSite != "" && now.OffSite == "" && !hasSwarmStore {
		lost("its snapshots are no longer backed up off-site", state.LabelVolumeOffSite, "outside")
	}
	shortened := func(from, to, where string) {
		if now.Active() && was.Active() && keepsLess(to, from) {
			notes = append(notes, fmt.Sprintf("service %s: its retention changes from %s to %s, so older snapshots "+
				"are deleted, %s", s.Spec.Name, cmp.Or(from, snapshot.DefaultKeep), cmp.Or(to, snapshot.DefaultKeep),
				where))
		}
	}
	if was.OffSiteKeep+now.OffSiteKeep == "" {
		shortened(was.Keep, now.Keep, "on the nodes and off-site")
		return notes
	}
	shortened(was.Keep, now.Keep, "on the nodes")
	if was.OffSite != "" && now.OffSite != "" {
		shortened(cmp.Or(was.OffSiteKeep, was.Keep), cmp.Or(now.OffSiteKeep, now.Keep), "in the off-site store")
	}
	return notes
}

// keepsLess reports whether changing the retention policy from was to now deletes snapshots. Both must be valid.
func keepsLess(now, was string) bool {
	a, _ := snapshot.ParseKeep(now)
	b, _ := snapshot.ParseKeep(was)
	return max(a.Last, 1) < b.Last || a.Hourly < b.Hourly || a.Daily < b.Daily || a.Weekly < b.Weekly ||
		a.Monthly < b.Monthly
}

// volumeNotes returns the warnings about the volumes of one spec, given the nodes that have them now.
func volumeNotes(v state.View, s *state.Service, isNew bool) []string {
	notes := copyNotes(v, s)
	named := state.LocalVolumes(s.Spec.TaskTemplate.ContainerSpec)
	if len(named) == 0 {
		return notes
	}

	inventory := state.NewInventory(v)
	for _, name := range named {
		if set := v.VolumeSetOf(name); set != nil && !set.BackupOnly {
			if !state.RunsOnce(s) && !state.SharesVolumes(&s.Spec) {
				notes = append(notes, fmt.Sprintf("volume %s has copies, so tasks of service %s start only on the "+
					"node that holds it", name, s.Spec.Name))
			}
			continue
		}
		var on []string
		byHand := true
		for _, n := range inventory.NodesWithData(name) {
			x := n.Volume(name)
			on = append(on, n.Name())
			byHand = byHand && x.Service == "" && x.Slot != state.Unclaimed
		}
		slices.Sort(on)
		where := strings.Join(on[:min(len(on), 5)], ", ")
		if len(on) > 5 {
			where += fmt.Sprintf(" and %d more", len(on)-5)
		}
		waits, single := state.WaitsForVolumes(s)
		single = single || state.SharesVolumes(&s.Spec)
		onlyOnSome := len(on) > 0 && len(on) < len(v.Nodes())
		followsData := single || (waits && byHand)
		switch {
		case isNew && slices.Contains(sched.SeparateVolumes(v, s), name):
			notes = append(notes, fmt.Sprintf("service %s gets a new, empty volume %s of its own, because its "+
				"constraints exclude the other nodes that use this name (`meshswarm volume ls`)", s.Spec.Name, name))
		case len(on) == 0 && expectsData(v, s, name):
			notes = append(notes, fmt.Sprintf("no node has volume %s, so service %s gets a new, empty one: check its "+
				"name with `meshswarm volume ls`", name, s.Spec.Name))
		case len(on) > 1 && single:
			notes = append(notes, fmt.Sprintf("volume %s is on %s, each with its own files: service %s gets the "+
				"volume that was used last, or waits until you choose one (`meshswarm status`)",
				name, where, s.Spec.Name))
		case onlyOnSome && !followsData:
			notes = append(notes, fmt.Sprintf("volume %s is only on %s: a task of service %s on another node gets a "+
				"new, empty one; to prevent that, add a constraint such as node.hostname==%s", name, where,
				s.Spec.Name, on[0]))
		}
	}
	return notes
}

// expectsData reports whether a service mounts a volume read-only or as an external one, and no service fills it.
func expectsData(v state.View, s *state.Service, name string) bool {
	if strings.Contains(name, "{{") {
		return false
	}
	inStack := s.Spec.Labels[state.LabelStack] != ""
	fillsIt := func(m mount.Mount) bool {
		declared := m.VolumeOptions != nil && m.VolumeOptions.Labels[state.LabelStack] != ""
		writesWithoutStack := !m.ReadOnly && !inStack
		return m.Source == name && (declared || writesWithoutStack)
	}
	if slices.ContainsFunc(s.Spec.TaskTemplate.ContainerSpec.Mounts, fillsIt) {
		return false
	}
	return !slices.ContainsFunc(v.Services(), func(o *state.Service) bool {
		return o.ID != s.ID && mountsVolume(o, name)
	})
}

// onlyEnded reports whether none of the containers that use a volume runs.
func onlyEnded(usedBy []string) bool {
	return !slices.ContainsFunc(usedBy, containerRuns)
}

// containerRuns reports whether an entry of state.EngineVolume.UsedBy is a running container. The suffix is part of the
// wire format: nodes of every version send "NAME" or "NAME (stopped)", and no container's name has a space.
func containerRuns(entry string) bool { return !strings.HasSuffix(entry, " (stopped)") }

// changeLostVolumes calls change for each entry of Cluster.LostVolumes (volumes of removed nodes) with this name, and
// stores the result. change returns false to delete the entry.
func (r request) changeLostVolumes(name string, change func(l *state.LostVolume) bool) (found bool, _ error) {
	err := r.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		old := v.Cluster()
		found = old != nil &&
			slices.ContainsFunc(old.LostVolumes, func(l state.LostVolume) bool { return l.Name == name })
		if !found {
			return nil, nil
		}
		c := old.Clone()
		c.LostVolumes = nil
		for _, l := range old.LostVolumes {
			if l.Name != name || change(&l) {
				c.LostVolumes = append(c.LostVolumes, l)
			}
		}
		return []state.Op{updateOp(c)}, nil
	})
	return found, err
}

// replaceLostVolume makes a volume that a user has created, or named again, take the place of a lost one. The entry
// stays, so that tasks wait until the node has reported the volume.
func (r request) replaceLostVolume(nodeID string, x state.EngineVolume) error {
	created, _ := time.Parse(time.RFC3339, x.CreatedAt) // as the node reports it
	_, err := r.changeLostVolumes(x.Name, func(l *state.LostVolume) bool {
		l.Chosen, l.Created = nodeID, created.UTC()
		return true
	})
	return err
}
