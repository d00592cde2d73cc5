package sched

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/state"
)

// backupCommand runs the commands of scenarios that are about the swarm's off-site backup.
func (s *scenario) backupCommand(f []string) (printed string) {
	s.settle()
	defer s.settle()
	v := s.store.View()
	c := v.Cluster().Clone()
	switch f[0] {
	case "show":
		return s.backupSets() + s.backupGaps()
	case "upload": // the holders send a snapshot off-site
		s.eachSet(func(set *state.VolumeSet) {
			sent := state.VolumeCopy{Node: state.OffSite, Snapshot: "up", Taken: s.clock.Now()}
			s.reportSet(set, set.Holder, state.VolumeSetReport{Copies: []state.VolumeCopy{sent}})
		})
		return ""
	case "shared-key": // the sets were stored before each had its own key
		s.eachSet(func(set *state.VolumeSet) {
			next := set.Clone()
			next.OwnKey = false
			s.apply(state.Op{Action: state.Update, Object: next, Expected: set.Modified})
		})
		return ""
	case "secret": // secret NAME: the file of a service's own store
		secret := &state.Secret{ID: f[1]}
		secret.Spec.Name = f[1]
		s.apply(state.Op{Action: state.Create, Object: secret})
		return ""
	case "in-place":
		return s.setsInPlace()
	case "found": // found NODE PATH MIB|uncounted|shared|ERROR: the node has looked at a path
		s.changeNode(f[1], func(n *state.Node) { reportPath(n, f[2], f[3]) })
		return ""
	case "free": // free NODE GIB: the node has that much room for snapshots, instead of 100 MiB
		gib, _ := strconv.ParseInt(f[2], 10, 64)
		s.changeNode(f[1], func(n *state.Node) { n.Disk.Snapshots = gib << 30 })
		return ""
	case "old-level":
		c.Level = state.Oldest
	case "upgraded":
		c.Level = state.Level
		c.Backups.Upgraded = s.clock.Now()
	case "give-up": // give-up VOLUME@NODE
		set, _ := v.FindVolumeSet(volumeRef(f[1]))
		s.applyAny(VolumePlanner(v, s.clock.Now()).GiveUp(set))
		return ""
	case "state", "volumes":
		c.Backups = &state.Backups{Store: []byte("file"), Volumes: f[0] == "volumes"}
	case "stop":
		c.Backups = nil
	case "restored":
		c.Spec.Labels = map[string]string{state.LabelRestored: s.clock.Now().Format(time.RFC3339Nano)}
	default:
		s.t.Fatalf("unknown command offsite %q", f)
	}
	s.apply(state.Op{Action: state.Update, Object: c, Expected: c.Modified})
	return ""
}

func (s *scenario) backupSets() string {
	rows := []string{"VOLUMES\tHOLDER\tKEEPERS\tSTORE\tEVERY\tOFF-SITE EVERY\tBACKUP ONLY\tOWN KEY"}
	for _, set := range s.store.View().VolumeSets() {
		if p := set.Policy; len(set.Volumes) > 0 {
			rows = append(rows, fmt.Sprintf("%s\t%s\t%s\t%s\t%s\t%s\t%t\t%t", set.Volumes, set.Holder, set.Keepers,
				or(p.OffSite), p.Every, p.OffSiteEvery, set.BackupOnly, set.OwnKey))
		}
	}
	return table(rows...)
}

func (s *scenario) backupGaps() (text string) {
	for _, g := range VolumePlanner(s.store.View(), s.clock.Now()).BackupGaps() {
		text += strings.TrimSpace(fmt.Sprintf("lacks %s of %s: %s %s", g.Name, g.Service, g.Cause, g.Err)) + "\n"
	}
	return text
}

func (s *scenario) setsInPlace() string {
	rows := []string{"SET\tMEMBERS\tHOLDER\tUSERS\tPASSIVE\tIN PLACE\tOFF-SITE"}
	for _, set := range s.store.View().VolumeSets() {
		var users []string
		for _, u := range set.Users {
			users = append(users, fmt.Sprint(u.Service, ".", u.Slot))
		}

		if len(set.Volumes) > 0 {
			rows = append(rows, fmt.Sprintf("%s\t%s\t%s\t%s\t%d\t%t\t%s", set.ID, set.Members(), set.Holder, users,
				len(set.Passive), set.InPlace, or(set.Copy(state.OffSite).Snapshot)))
		}
	}
	return table(rows...) + s.backupGaps()
}

func reportPath(n *state.Node, at, result string) {
	found := state.MachinePath{Path: at, Err: result}
	if mib, err := strconv.ParseInt(result, 10, 64); err == nil {
		found = state.MachinePath{Path: at, Size: mib << 20, Counted: true}
	}
	switch result {
	case "uncounted":
		found = state.MachinePath{Path: at}
	case "shared":
		found = state.MachinePath{Path: at, Shared: true}
	}

	n.MachinePaths = slices.DeleteFunc(n.MachinePaths, func(m state.MachinePath) bool { return m.Path == at })
	n.MachinePaths = append(n.MachinePaths, found)
	n.Disk.Snapshots = max(n.Disk.Snapshots, 100<<20)
}

// volumeRef replaces a path with its name, as the command does.
func volumeRef(ref string) string {
	if at, _ := state.SplitVolumeRef(ref); strings.HasPrefix(at, "/") {
		return state.PathVolume(at) + strings.TrimPrefix(ref, at)
	}
	return ref
}
