package health

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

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
		if len(BackupGaps(nil, stats)) != 1 {
			t.Errorf("%s: the backup command does not name it", cause)
		}
	}
}

func TestBindGaps(t *testing.T) {
	created := state.NodePath{DataPath: state.DataPath{Kind: state.PathDirectory, Path: "/srv/db"}}
	for source, want := range map[string]string{
		"/srv/db": Warning, "/home/ada/shop/data": Info, "/devices": Info,
		"/var/run/docker.sock": "", "/etc/localtime": "", "/dev/shm": "", "/": "",
	} {
		services := make([]swarm.Service, 1)
		services[0].Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{
			Mounts: []mount.Mount{{Type: mount.TypeBind, Source: source, Target: "/data"}},
		}
		stats := ownapi.Stats{Paths: []state.NodePath{created}}
		if found := BackupGaps(services, stats); len(found) > 0 {
			t.Errorf("%s without backups: %+v", source, found)
		}
		stats.Backups = &state.BackupStatus{}
		if got := append(BackupGaps(services, stats), Problem{})[0]; got.Severity != want {
			t.Errorf("%s: %+v", source, got)
		}
	}
}
