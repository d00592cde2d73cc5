package health

import (
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// StoreMayBeNewer reports whether the swarm knows a set's off-site backup only from the state that it was restored
// from. Uploads cause no new backup of the state, so the store usually has more. The time of the restore ends with the
// take-over, but all managers of a restored swarm are younger than what it has inherited.
func StoreMayBeNewer(s *state.VolumeSet, nodes []swarm.Node) bool {
	c := s.Copy(state.OffSite)
	if !s.Recovered || c.Following || !slices.Contains(s.Places(), state.OffSite) {
		return false
	}
	if c.Snapshot == "" && c.Err != "" && !advisesTakeOver(s.Reasons, c.Err) {
		return false // its first upload fails
	}
	recorded := c.UpTo(time.Time{})
	return !slices.ContainsFunc(nodes, func(n swarm.Node) bool {
		return n.Spec.Role == swarm.NodeRoleManager && n.CreatedAt.Before(recorded)
	})
}

// withUnheard returns the nodes of a swarm that was restored at a time, if that is not zero. The backup's nodes get the
// state "unknown" until they are down: the first one to report would have ended api.Stats.Restored.
func withUnheard(nodes []swarm.Node, restored time.Time) []swarm.Node {
	nodes = slices.Clone(nodes)
	for i, n := range nodes {
		if n.CreatedAt.Before(restored) && n.Status.State != swarm.NodeStateDown {
			nodes[i].Status = swarm.NodeStatus{State: swarm.NodeStateUnknown, Addr: n.Status.Addr}
		}
	}
	return nodes
}

// takeOver lets a restored swarm write to its off-site stores.
const takeOver = "meshswarm swarm take-over"

// advisesTakeOver reports whether takeOver is the remedy for a stored error.
func advisesTakeOver(reasons reason.Table, err string) bool {
	return reasons.Of(err).Code == reason.StoreReadOnly
}

// withoutFollowedAdvice removes the advice to take the stores over, once that is done. It stays in the swarm's state
// until the next upload has ended.
func withoutFollowedAdvice(stats api.Stats) api.Stats {
	if !stats.StoresWritable {
		return stats
	}
	if b := stats.Backups; b != nil && advisesTakeOver(b.Reasons, b.Err) {
		stats.Backups = &state.BackupStatus{Last: b.Last}
	}
	stats.VolumeSets = slices.Clone(stats.VolumeSets)
	for i, s := range stats.VolumeSets {
		j := slices.IndexFunc(s.Copies, func(c state.VolumeCopy) bool { return advisesTakeOver(s.Reasons, c.Err) })
		if j >= 0 {
			s = s.Clone()
			s.Copies[j].Err = ""
			stats.VolumeSets[i] = s
		}
	}
	return stats
}

// isAboutOwner reports whether a stored error says that another swarm with this one's ID uses an off-site store.
func isAboutOwner(reasons reason.Table, err string) bool {
	code := reasons.Of(err).Code
	return code == reason.StoreReplaced || code == reason.ForeignBackup
}

// ownerProblems reports a swarm that has not taken its predecessor's place yet, or has lost its own to another.
func ownerProblems(stats api.Stats) []Problem {
	var codes []reason.Code
	if b := stats.Backups; b != nil {
		codes = append(codes, b.Reasons.Of(b.Err).Code)
	}
	for _, s := range stats.VolumeSets {
		codes = append(codes, s.Reasons.Of(s.Copy(state.OffSite).Err).Code)
	}

	p := Problem{Severity: Error, Kind: KindSwarm, Topic: "owner", Command: takeOver, Code: CodeTakeOver}
	switch {
	case stats.OnHold:
		p.Text = "was restored from a backup, and runs no cron jobs and sends no notifications, and its tasks " +
			"reach nothing outside: unless this is a drill, let it take over"
	case slices.Contains(codes, reason.StoreReplaced):
		p.Text = "was replaced by a swarm that was recovered from its backups, and backs up nothing any more: shut " +
			"it down, or let it take over again, which ends the other swarm's backups"
	case slices.Contains(codes, reason.ForeignBackup):
		p.Severity = Warning
		p.Text = "shares its off-site store with another swarm of the same ID, which a recovery would restore " +
			"instead: let the swarm that you want to keep take over"
	default:
		return nil
	}
	return []Problem{p}
}
