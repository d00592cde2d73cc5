package health

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

func TestGapProblems(t *testing.T) {
	for cause, want := range map[state.GapCause]string{
		state.GapTooLarge:    "warning meshswarm service inspect --pretty app",
		state.GapUndecided:   "warning meshswarm service inspect --pretty app",
		"of a newer manager": "warning meshswarm service inspect --pretty app",
		state.GapImage:       "warning meshswarm backup --images",
		state.GapNotYet:      "info meshswarm status",
		state.GapOptedOut:    "",
		state.GapOfOldRule:   "",
		state.GapShared:      "",
		state.GapDropped:     "",
	} {
		stats := api.Stats{
			Backups: &state.BackupStatus{}, BackupGaps: []state.BackupGap{{Cause: cause, Name: "x", Service: "app"}},
		}
		p := append(problemsOf(nil, nil, nil, stats, now), Problem{})[0]
		if got := strings.TrimSpace(p.Severity + " " + p.Command); got != want {
			t.Errorf("%s: status shows %q, want %q", cause, got, want)
		}
	}
}

func TestGapsOfPaths(t *testing.T) {
	stats := api.Stats{Backups: &state.BackupStatus{}, BackupGaps: []state.BackupGap{
		{Cause: state.GapTooLarge, Name: "/home/ada/media", Service: "app", Node: "n1", Size: 2 << 40},
		{Cause: state.GapTooLarge, Name: "/home/ada/media", Service: "app", Node: "n2"},
		{Cause: state.GapNotYet, Name: "/home/ada/data", Service: "app", Node: "n1", Target: "/data",
			Err: "open /home/ada: denied"},
	}}

	keys := map[string]bool{}
	for _, p := range gapProblems(stats) {
		keys[p.Key()] = true
		if p.Severity != Warning || !strings.Contains(p.Text, "/home/ada/") || !strings.Contains(p.Text, "x-backup") {
			t.Errorf("got %+v, want a warning with the path and x-backup", p)
		}
		if strings.Contains(p.outline+p.Name+p.ID+p.Command, "home") {
			t.Errorf("viewers see the path in %+v", p)
		}
	}
	if len(keys) != len(stats.BackupGaps) {
		t.Errorf("got %d problems, want one for each path of each node", len(keys))
	}

	stats.BackupGaps = append(stats.BackupGaps, state.BackupGap{Cause: state.GapImage, Name: "example/app:1"})
	listed, problems := Public(Swarm{Stats: stats}, now)
	shown := fmt.Sprint(listed.Stats.BackupGaps, problems)
	if strings.Contains(shown, "/home") || !strings.Contains(shown, "the path that app mounts at /data") {
		t.Errorf("viewers get %s, want targets instead of paths", shown)
	}
	if got := listed.Stats.BackupGaps[3].Name; got != "example/app:1" {
		t.Errorf("viewers get the image %q", got)
	}
}

func TestVanishedPathKeepsItsAge(t *testing.T) {
	volume := state.PathVolume("/srv/vault")
	stats := api.Stats{
		Backups: &state.BackupStatus{},
		VolumeSets: []*state.VolumeSet{{
			InPlace: true, HolderName: "n1", Volumes: []string{volume}, Paths: map[string]string{volume: "/srv/vault"},
			Users: []state.VolumeUser{{Service: "app", Slot: 1}}, Policy: state.BackupPolicy(nil),
			Copies: []state.VolumeCopy{{Node: state.OffSite, Snapshot: "s", Taken: now.Add(-5 * time.Minute)}},
		}},
		BackupGaps: []state.BackupGap{{Cause: state.GapNotYet, Name: "/srv/vault", Node: "n1", Err: "it has vanished"}},
	}

	if rows := Backups(nil, stats, now); len(rows) != 1 || rows[0].LossText() != "the last 5m" {
		t.Errorf("got %+v, want one row with the age of the snapshot", rows)
	}
}

// New volumes must not each send a notification about the one setting that leaves all of them out.
func TestBackupWithoutVolumesIsOneProblem(t *testing.T) {
	stats, keys := api.Stats{Backups: &state.BackupStatus{}}, map[string]bool{}
	var last Problem
	for name := range strings.FieldsSeq("a b c d e f g") {
		stats.BackupGaps = append(stats.BackupGaps, state.BackupGap{Cause: state.GapStateOnly, Name: name})
		for _, last = range problemsOf(nil, nil, nil, stats, now) {
			keys[last.Key()] = true
		}
	}
	if len(keys) != 1 || last.Severity != Warning || !strings.Contains(last.Text, "a, b, c, d, e and 2 more") {
		t.Errorf("%d problems, the last is %+v", len(keys), last)
	}
}

func TestImageGaps(t *testing.T) {
	for want, gap := range map[string]state.BackupGap{
		"warning: include images":              {},
		"info: the upload has not ended":       {Pending: true},
		"warning: the upload fails: 403 Quota": {Pending: true, Err: "403 Quota"},
	} {
		severity, end, _ := strings.Cut(want, ": ")
		for _, gap.Cause = range []state.GapCause{state.GapImage, state.GapFiles} {
			p := gapProblem(api.Gap(gap), &state.BackupStatus{})
			if p.Severity != severity || !strings.Contains(p.Text, end) {
				t.Errorf("want %s: %+v", want, p)
			}
		}
	}
}
