package health

import (
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

func TestPathProblems(t *testing.T) {
	nodes := []swarm.Node{{ID: "n"}, {ID: "old"}}
	running := task(1, swarm.TaskStateRunning, 5, "")
	for name, c := range map[string]struct {
		kind        state.PathKind
		node, label string
		want        []string
	}{
		"a directory in use":   {state.PathDirectory, "n", "", nil},
		"a kept volume in use": {state.PathKept, "n", "", nil},
		"a directory left behind": {state.PathDirectory, "old", "", []string{"warning service db runs on n without " +
			"the files in /data on old: copy what you need, and remove the directory there | meshswarm service ps db"}},
		"a kept volume left behind": {state.PathKept, "old", "", []string{"warning service db runs on n without its " +
			"earlier files in /data: they are on old, in volume v. Save them with `meshswarm volume export`; to " +
			"go on with them, mount a volume there that has `name: v` in the top-level volumes | meshswarm service " +
			"ps db"}},
		"a replicated kept volume": {state.PathKept, "n", state.LabelVolumeCopies, nil},
		"not kept": {state.PathDropped, "n", "", []string{"info service db loses the files in /data " +
			"whenever a task is replaced: if they matter, mount a named volume there | meshswarm service ps db"}},
	} {
		s := swarm.Service{ID: "s"}
		s.Spec.Name, s.Spec.Labels = "db", map[string]string{c.label: "1", state.LabelKeepUnnamed: "true"}
		s.Spec.Labels[state.LabelStack] = "shop"
		s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{}
		path := state.DataPath{Kind: c.kind, Path: "/data", Volume: "v", Service: "db", Slot: 1}
		got := pathProblems(nodes, []swarm.Service{s}, map[string][]*swarm.Task{"s": {&running}},
			[]state.NodePath{{DataPath: path, NodeID: c.node}})
		if diff := cmp.Diff(c.want, lines(got)); diff != "" {
			t.Errorf("%s:\n%s", name, diff)
		}
	}
}

func TestKeptVolumeProblems(t *testing.T) {
	running := task(1, swarm.TaskStateRunning, 5, "")
	kept := func(node string, slot int, created int64) state.NodePath {
		return state.NodePath{NodeID: node,
			Kind: state.PathKept, Path: "/data", Volume: node, Service: "db", Slot: slot, Created: created}
	}
	for want, c := range map[string]struct {
		source string
		paths  []state.NodePath
	}{
		"": {"", []state.NodePath{kept("n", 1, 1), {NodeID: "old", DataPath: kept("n", 1, 2).DataPath}}},

		"no longer has replica 2":                    {"", []state.NodePath{kept("n", 1, 1), kept("old", 2, 2)}},
		"with older files from an earlier run there": {"", []state.NodePath{kept("n", 1, 1), kept("old", 1, 2)}},
		"a volume there that has `name: n`":          {"named", []state.NodePath{kept("n", 1, 1)}},
	} {
		s := swarm.Service{ID: "s"}
		s.Spec.Name, s.Spec.Labels = "db", map[string]string{state.LabelKeepUnnamed: "true"}
		s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{
			Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: c.source, Target: "/data"}},
		}
		got := lines(pathProblems(nil, []swarm.Service{s}, map[string][]*swarm.Task{"s": {&running}}, c.paths))
		if len(got) != min(len(want), 1) || !strings.Contains(strings.Join(got, ""), want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestFailingDisk(t *testing.T) {
	stats := api.Stats{
		FailingDisks: map[string]string{"id1": "EIO"},
		VolumeSets:   []*state.VolumeSet{{Holder: "id1", Volumes: []string{"data"}}},
	}
	want := []string{"error node a has a failing disk (EIO): repair or replace it; `meshswarm volume restore data` " +
		"restores the volume from a copy | meshswarm node logs a"}
	got := diskProblems([]swarm.Node{node("a", swarm.NodeStateReady, "")}, stats)
	if diff := cmp.Diff(want, lines(got)); diff != "" {
		t.Error(diff)
	}
}

func TestBackupProblems(t *testing.T) {
	copies := []*state.VolumeSet{{Policy: state.CopyPolicy{Every: time.Minute}}}
	one := manager("a", swarm.ReachabilityReachable)
	for name, c := range map[string]struct {
		nodes []swarm.Node
		stats api.Stats
		want  string
	}{
		"no copies":      {[]swarm.Node{one}, api.Stats{}, ""},
		"one manager":    {[]swarm.Node{one}, api.Stats{VolumeSets: copies}, Info},
		"three managers": {[]swarm.Node{one, one, one}, api.Stats{VolumeSets: copies}, ""},
		"backups":        {[]swarm.Node{one}, api.Stats{VolumeSets: copies, Backups: &state.BackupStatus{}}, ""},
		"they fail":      {[]swarm.Node{one}, api.Stats{Backups: &state.BackupStatus{Err: "403"}}, Warning},
	} {
		if got := append(backupProblems(c.nodes, c.stats, now), Problem{})[0]; got.Severity != c.want {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestBuildCacheIsNoProblem(t *testing.T) {
	for at, isProblem := range map[string]bool{"/app/node_modules": false, "/app/storage": true} {
		s := swarm.Service{ID: "s"}
		s.Spec.Name, s.Spec.Labels = "web", map[string]string{state.LabelKeepUnnamed: "true"}
		s.Spec.Labels[state.LabelStack] = "shop"
		s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{
			Mounts: []mount.Mount{{Type: mount.TypeBind, Source: "/srv/shop", Target: "/app"}},
		}
		path := state.DataPath{Kind: state.PathDropped, Path: at, Service: "web"}
		got := pathProblems(nil, []swarm.Service{s}, nil, []state.NodePath{{DataPath: path, NodeID: "n"}})
		if (len(got) > 0) != isProblem {
			t.Errorf("for a volume at %s that ends with its task: %v", at, lines(got))
		}
	}
}

func TestPublicConflictNamesItsFile(t *testing.T) {
	s := swarm.Service{ID: "s"}
	s.Spec.Name, s.Spec.TaskTemplate.ContainerSpec = "mqtt", &swarm.ContainerSpec{}
	conflict := state.DataPath{Kind: state.PathConflict, Path: "/config/passwd", Service: "mqtt"}
	listed, problems := Public(Swarm{
		Services: []swarm.Service{s}, Stats: api.Stats{Paths: []state.NodePath{{DataPath: conflict}}},
	}, time.Now())
	got := strings.Join(lines(problems), "\n")
	if !strings.Contains(got, "keeps /config/passwd as a task has left it") || len(listed.Stats.Paths) > 0 {
		t.Errorf("%s\nwith the paths %v", got, listed.Stats.Paths)
	}
}
