package health

import (
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/raft/state"
)

func TestGapProblems(t *testing.T) {
	for cause, want := range map[state.GapCause]string{
		state.GapStateOnly: "warning meshswarm backup --volumes",
		state.GapNoStack:   "warning meshswarm service update --label-add meshswarm.volumes.backup=true app",
		state.GapPerNode:   "warning meshswarm volume inspect x",
		state.GapImage:     "info meshswarm image save --output image.tar x",
		state.GapOptedOut:  "",
	} {
		stats := ownapi.Stats{
			Backups: &state.BackupStatus{}, BackupGaps: []state.BackupGap{{Cause: cause, Name: "x", Service: "app"}},
		}
		p := append(Problems(nil, nil, nil, stats, now), Problem{})[0]
		if p.Kind == KindSwarm {
			t.Fatalf("%s: %+v", cause, p)
		}
		if got := strings.TrimSpace(p.Severity + " " + p.Command); got != want {
			t.Errorf("%s: status shows %q, want %q", cause, got, want)
		}
		if len(BackupGaps(stats)) != 1 {
			t.Errorf("%s: the backup command does not name it", cause)
		}
	}
}

func TestDirectoriesAreNotBackedUp(t *testing.T) {
	path := state.DataPath{Kind: state.PathDirectory, Path: "/srv/db", Service: "db"}
	stats := ownapi.Stats{Paths: []state.NodePath{{DataPath: path, NodeID: "a"}, {DataPath: path, NodeID: "b"}}}
	if found := BackupGaps(stats); len(found) > 0 {
		t.Errorf("without backups: %+v", found)
	}
	stats.Backups = &state.BackupStatus{}
	if found := BackupGaps(stats); len(found) != 1 || !strings.Contains(found[0].Text, "/srv/db") {
		t.Errorf("with backups: %+v", found)
	}
}
