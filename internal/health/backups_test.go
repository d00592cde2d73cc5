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
		state.GapNoStack:  "warning meshswarm service update --label-add meshswarm.volumes.backup=true app",
		state.GapPerNode:  "warning meshswarm volume inspect x",
		state.GapImage:    "info meshswarm backup --images",
		state.GapOptedOut: "",
	} {
		stats := ownapi.Stats{
			Backups: &state.BackupStatus{}, BackupGaps: []state.BackupGap{{Cause: cause, Name: "x", Service: "app"}},
		}
		p := append(problemsOf(nil, nil, nil, stats, now), Problem{})[0]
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

// New volumes must not each send a notification about the one setting that leaves all of them out.
func TestBackupWithoutVolumesIsOneProblem(t *testing.T) {
	stats, keys := ownapi.Stats{Backups: &state.BackupStatus{}}, map[string]bool{}
	var last Problem
	for _, name := range strings.Fields("a b c d e f g") {
		stats.BackupGaps = append(stats.BackupGaps, state.BackupGap{Cause: state.GapStateOnly, Name: name})
		for _, last = range problemsOf(nil, nil, nil, stats, now) {
			keys[last.Key()] = true
		}
	}
	if len(keys) != 1 || last.Severity != Warning || !strings.Contains(last.Text, "a, b, c, d, e and 2 more") {
		t.Errorf("%d problems, the last is %+v", len(keys), last)
	}
	if named := BackupGaps(nil, stats); len(named) != len(stats.BackupGaps) {
		t.Errorf("the backup command names %+v", named)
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

// A deploy on a node binds the project's files, so a recovery would lack them.
func TestReadOnlyBindGaps(t *testing.T) {
	for source, isGap := range map[string]bool{
		"/home/ada/shop/nginx.conf": true, "/srv/shop/assets": true, "/library": true,
		"/etc/ssl/certs": false, "/var/log": false, "/proc": false, "/home/ada/.docker/run/docker.sock": false,
	} {
		services := make([]swarm.Service, 1)
		services[0].Spec.Labels = map[string]string{state.LabelStack: "shop"}
		services[0].Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{
			Mounts: []mount.Mount{{Type: mount.TypeBind, Source: source, Target: "/data", ReadOnly: true}},
		}
		stats := ownapi.Stats{Backups: &state.BackupStatus{}}
		if got := append(BackupGaps(services, stats), Problem{})[0]; strings.Contains(got.Text, source) != isGap {
			t.Errorf("%s: %+v", source, got)
		}
		services[0].Spec.Labels[state.LabelVolumeBackup] = "false"
		if found := BackupGaps(services, stats); len(found) > 0 {
			t.Errorf("%s with x-backup: false: %+v", source, found)
		}
	}
}

func TestImageGaps(t *testing.T) {
	for want, gap := range map[string]state.BackupGap{
		"info: include images":                 {},
		"info: the upload has not ended":       {Pending: true},
		"warning: the upload fails: 403 Quota": {Pending: true, Err: "403 Quota"},
	} {
		severity, end, _ := strings.Cut(want, ": ")
		for _, gap.Cause = range []state.GapCause{state.GapImage, state.GapFiles} {
			p := gapProblem(gap, true)
			if p.Severity != severity || !strings.HasSuffix(p.Text, end) {
				t.Errorf("want %s: %+v", want, p)
			}
		}
	}
}
