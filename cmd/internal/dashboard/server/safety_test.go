package server

import (
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

func TestSafetyRow(t *testing.T) {
	now := time.Date(2027, 1, 4, 12, 34, 0, 0, time.UTC)
	set := func(volume string) *state.VolumeSet {
		return &state.VolumeSet{
			Volumes: []string{volume}, Users: []state.VolumeUser{{Service: "app"}}, Holder: "holder",
			Policy: state.BackupPolicy(nil),
			Copies: []state.VolumeCopy{{Node: state.OffSite, Snapshot: "a", Taken: now.Add(-34 * time.Minute)}},
		}
	}
	usual := lossRow{"the last 34m", []string{"db", "uploads"}}
	onlyUploads := lossRow{"the last 34m", []string{"uploads"}}

	for name, c := range map[string]struct {
		// change gets a swarm that is backed up and rehearsed, and the set of its volume db.
		change  func(s *health.Swarm, db *state.VolumeSet)
		verdict verdict
		losses  []lossRow
		missing []string
		// unstarted is the database that the rehearsal has only read.
		unstarted string
	}{
		"rehearsed": {
			change:  func(*health.Swarm, *state.VolumeSet) {},
			verdict: verdictRehearsed, losses: []lossRow{usual},
		},
		"a database was only read": {
			change: func(s *health.Swarm, _ *state.VolumeSet) {
				which := reason.Public("volume db")
				s.Stats.Verification.Unstarted, s.Stats.Verification.Reasons = which.String(), reason.TableOf(which)
			},
			verdict: verdictRehearsed, losses: []lossRow{usual}, unstarted: "volume db",
		},
		"no backup": {
			change:  func(s *health.Swarm, _ *state.VolumeSet) { s.Stats = api.Stats{} },
			verdict: verdictNone,
		},
		"never rehearsed": {
			change:  func(s *health.Swarm, _ *state.VolumeSet) { s.Stats.Verification = state.Verification{} },
			verdict: verdictUntried, losses: []lossRow{usual},
		},
		"the rehearsal has failed": {
			change:  func(s *health.Swarm, _ *state.VolumeSet) { s.Stats.Verification.Err = "damaged" },
			verdict: verdictRehearsalFailed, losses: []lossRow{usual},
		},
		"restored": {
			change:  func(s *health.Swarm, _ *state.VolumeSet) { s.Stats.Restored = now },
			verdict: verdictRestored, losses: []lossRow{usual},
		},
		"the first backup of the state fails": {
			change:  func(s *health.Swarm, _ *state.VolumeSet) { s.Stats.Backups = &state.BackupStatus{Err: "denied"} },
			verdict: verdictFailing, losses: []lossRow{usual},
		},
		"a volume's uploads fail": {
			change:  func(_ *health.Swarm, db *state.VolumeSet) { db.Copies[0].Err = "denied" },
			verdict: verdictFailing, losses: []lossRow{usual},
		},
		"a volume has not arrived": {
			change:  func(_ *health.Swarm, db *state.VolumeSet) { db.Copies = nil },
			verdict: verdictUploading, losses: []lossRow{{"everything", []string{"db"}}, onlyUploads},
		},
		"the WAL arrives": {
			change:  func(_ *health.Swarm, db *state.VolumeSet) { db.Copies[0].Following = true },
			verdict: verdictRehearsed, losses: []lossRow{onlyUploads, {"the last 1m", []string{"db"}}},
		},
		"the node that sent the WAL is down": {
			change: func(s *health.Swarm, db *state.VolumeSet) {
				db.Copies[0].Following = true
				s.Nodes[0].Status.State = swarm.NodeStateDown
			},
			verdict: verdictRehearsed, losses: []lossRow{usual},
		},
		"a stopped service has its final snapshot": {
			change:  func(_ *health.Swarm, db *state.VolumeSet) { db.Status.Final = "a" },
			verdict: verdictRehearsed, losses: []lossRow{onlyUploads, {"nothing", []string{"db"}}},
		},
		"no service uses a volume": {
			change: func(_ *health.Swarm, db *state.VolumeSet) {
				db.Users = nil
				db.Copies[0].Err = "denied"
			},
			verdict: verdictRehearsed, losses: []lossRow{onlyUploads},
		},
		"the user exempts a volume": {
			change: func(s *health.Swarm, _ *state.VolumeSet) {
				s.Stats.BackupGaps = []state.BackupGap{{Cause: state.GapOptedOut, Name: "cache", Service: "app"}}
			},
			verdict: verdictRehearsed,
			losses: []lossRow{
				{"everything, because service app exempts it with `x-backup: false`", []string{"cache"}}, usual,
			},
		},
		"an image is left out": {
			change: func(s *health.Swarm, _ *state.VolumeSet) {
				s.Stats.BackupGaps = []state.BackupGap{{Cause: state.GapImage, Name: "shop:1", Service: "app"}}
			},
			verdict: verdictGaps, losses: []lossRow{usual}, missing: []string{"image shop:1"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			db := set("db")
			whole := health.Swarm{
				Nodes: []swarm.Node{{ID: "holder", Status: swarm.NodeStatus{State: swarm.NodeStateReady}}},
				Stats: api.Stats{
					Backups: &state.BackupStatus{Last: now}, Verification: state.Verification{Last: now},
					VolumeSets: []*state.VolumeSet{set("uploads"), db},
				},
			}
			c.change(&whole, db)

			listed, _ := health.Public(whole, now)
			got := newSafetyRow(listed.Nodes, listed.Stats, now)

			if got.Verdict != c.verdict {
				t.Errorf("the verdict is %q, want %q", got.Verdict, c.verdict)
			}
			if got.Unstarted != c.unstarted {
				t.Errorf("the rehearsal has only read %q, want %q", got.Unstarted, c.unstarted)
			}
			if diff := cmp.Diff(c.losses, got.Losses); diff != "" {
				t.Errorf("losses (-want +got):\n%s", diff)
			}
			if diff := cmp.Diff(c.missing, got.Missing); diff != "" {
				t.Errorf("missing (-want +got):\n%s", diff)
			}
		})
	}
}

func TestSafetyIsUnknownWithoutStatistics(t *testing.T) {
	if rows := safetyTable(nil, api.Stats{}, time.Now()); len(rows) > 0 {
		t.Errorf("without statistics, the table has the row %s, want none", rows[""])
	}
}
