package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

// walLag is how far the WAL in an off-site store may be behind while its uploads work.
const walLag = time.Minute

// Backup is what the loss of all machines would cost some volumes of a set. Durations are in seconds.
type Backup struct {
	// Volumes are names of volumes, or paths. Node is set if they are those of one node, and others may have their own.
	Volumes []string
	Node    string
	// LeftOut says why they are not in the backup.
	LeftOut string
	// Loss is the longest time whose writes the off-site store may lack. It is nil if the store may have nothing.
	Loss *int64
	// Every is the time between two uploads, and 0 if there are none. WAL is set if they are of PostgreSQL's WAL.
	Every int64
	WAL   bool
	// MayBeNewer is set if a restored swarm knows Loss only from its backup. The real loss is usually smaller.
	MayBeNewer bool

	// sentWAL is set if the volumes are known to have sent WAL.
	sentWAL bool
	// rehearsalFailed is set if Loss is nil because the last rehearsal could not restore the volumes.
	rehearsalFailed bool
}

// Backups lists the sets that services use and what is in no backup, unless nothing goes to an off-site store.
func Backups(nodes []swarm.Node, stats api.Stats, now time.Time) []Backup {
	out, sets := []Backup{}, stats.VolumeSets
	goesOffSite := func(s *state.VolumeSet) bool { return s.Policy.OffSite != "" }
	if stats.Backups == nil && !slices.ContainsFunc(sets, goesOffSite) {
		return out
	}
	for _, s := range sets {
		if len(s.Volumes) == 0 || len(s.Users) == 0 || !s.Policy.Active() {
			continue
		}
		// A holder that is lost or has stopped may not have been able to report that the store has fallen behind.
		holderRuns := !s.Status.Stopping && slices.ContainsFunc(nodes, func(n swarm.Node) bool {
			return n.ID == s.Holder && n.Status.State == swarm.NodeStateReady
		})
		c := s.ConfirmedCopy(state.OffSite)
		c.Following = c.Following && holderRuns && c.Err == ""
		add := func(volumes []string) {
			b := backupOf(s, volumes, c, now)
			b.Node = s.HolderName
			b.MayBeNewer = !s.HasFinal(state.OffSite) && StoreMayBeNewer(s, nodes)
			if b.Loss != nil && s.RehearsalFailed && stats.Verification.Err != "" {
				b.Loss, b.rehearsalFailed = nil, true
			}
			if !stats.Restored.IsZero() { // the swarm only reads the store
				b.Every = 0
			}
			out = append(out, b)
		}
		others := slices.DeleteFunc(slices.Clone(s.Volumes), func(name string) bool { return name == s.Status.WAL })
		if len(others) == 0 || len(others) == len(s.Volumes) {
			add(s.Volumes)
			continue
		}
		add([]string{s.Status.WAL})
		c.Following, c.WAL = false, time.Time{} // the WAL does nothing for the set's other volumes
		add(others)
	}
	return withGaps(out, stats.BackupGaps)
}

// UploadError returns the error of an upload to an off-site store that currently fails, of the state or of volumes that
// a service uses. It returns "" if there is none.
func UploadError(stats api.Stats) string {
	stats = withoutFollowedAdvice(stats)
	if stats.Backups != nil && stats.Backups.Err != "" {
		return stats.Backups.Err
	}

	for _, s := range stats.VolumeSets {
		isUploaded := len(s.Users) > 0 && s.Policy.OffSite != ""
		if err := s.Copy(state.OffSite).Err; isUploaded && err != "" {
			return err
		}
	}
	return ""
}

// withGaps adds the volumes and paths that are in no backup. A replicated volume has its row already,
// and so has a path that its node can no longer read.
func withGaps(backups []Backup, gaps []state.BackupGap) []Backup {
	sets := len(backups)

	for _, found := range gaps {
		g := api.Gap(found)
		if g.IsImage() {
			continue
		}

		hasIt := func(b Backup) bool {
			isReplicated := b.Node == "" && b.Every == 0
			return slices.Contains(b.Volumes, g.Name) && (isReplicated || b.Node == g.Node)
		}
		if i := slices.IndexFunc(backups[:sets], hasIt); i >= 0 {
			backups[i].LeftOut = g.Why()
			continue
		}

		name := g.Name
		if name == "" || g.Cause == state.GapDropped { // viewers get no paths of a machine
			name = g.Service + ":" + g.Target
		}
		backups = append(backups, Backup{Volumes: []string{name}, Node: g.Node, LeftOut: g.Why()})
	}

	return backups
}

// backupOf describes volumes of a set that have the backup c in the off-site store.
func backupOf(s *state.VolumeSet, volumes []string, c state.VolumeCopy, now time.Time) Backup {
	b := Backup{WAL: c.Following}
	for _, volume := range volumes {
		b.Volumes = append(b.Volumes, s.Member(volume))
	}
	b.sentWAL = !c.WAL.IsZero() || slices.Contains(volumes, s.Status.WAL)
	if b.WAL {
		b.Every = seconds(walLag)
	} else if s.Policy.OffSite != "" {
		b.Every = seconds(max(s.Policy.Every, s.Status.Every, s.Policy.OffSiteEvery))
	}
	switch {
	case c.Snapshot == "":
	case s.HasFinal(state.OffSite):
		b.Loss = new(int64(0))
	case b.WAL:
		b.Loss = new(seconds(walLag))
	default:
		b.Loss = new(max(seconds(now.Sub(c.UpTo(now))), 1))
	}
	return b
}

func seconds(d time.Duration) int64 { return int64(d / time.Second) }

// minutes rounds seconds up, so that `status --watch` has no news each second: 5m, 1h, 1h30m.
func minutes(seconds int64) string {
	all := (seconds + 59) / 60
	switch hours, rest := all/60, all%60; {
	case hours == 0:
		return fmt.Sprintf("%dm", rest)
	case rest == 0:
		return fmt.Sprintf("%dh", hours)
	default:
		return fmt.Sprintf("%dh%dm", hours, rest)
	}
}

// Name names the volumes, with their node if other nodes may have their own.
func (b Backup) Name() string {
	names := strings.Join(b.Volumes, ", ")
	if b.Node != "" {
		names += " on " + b.Node
	}
	return names
}

// LagsBehindWAL reports whether the volumes are uploaded less often than a database's WAL.
func (b Backup) LagsBehindWAL() bool { return b.Every > seconds(walLag) }

// LossText says which writes would be lost, such as "the last 5m".
func (b Backup) LossText() string {
	switch {
	case b.rehearsalFailed:
		return "perhaps everything, because its last rehearsal has failed"
	case b.MayBeNewer && b.sentWAL:
		return "unknown: the store may have newer data and WAL than this restored swarm knows of"
	case b.MayBeNewer:
		return "unknown: the store may have newer data than this restored swarm knows of"
	case b.Loss == nil && b.LeftOut != "":
		return "everything, because " + b.LeftOut
	case b.Loss == nil:
		return "everything"
	case *b.Loss == 0:
		return "nothing"
	}
	return "the last " + minutes(*b.Loss)
}

// UploadsText says how often the volumes are uploaded, such as "every 1h".
func (b Backup) UploadsText() string {
	switch {
	case b.Every == 0:
		return "none"
	case b.WAL:
		return "WAL every " + minutes(b.Every)
	}
	return "every " + minutes(b.Every)
}
