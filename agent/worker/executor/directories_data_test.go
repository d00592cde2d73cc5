package executor

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestDirectoriesWithDataAreReported(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "settings")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}

	project := map[string]string{state.LabelProjectBinds: `["` + dir + `","` + file + `"]`}
	shared := map[string]string{state.LabelSharedBinds: "true"}
	for name, c := range map[string]struct {
		bind   mount.Mount
		labels map[string]string
		want   int
	}{
		"a database":          {mount.Mount{Source: dir, Target: "/var/lib/mysql"}, nil, 1},
		"a project's data":    {mount.Mount{Source: dir, Target: "/uploads"}, project, 1},
		"only read":           {mount.Mount{Source: dir, Target: "/uploads", ReadOnly: true}, project, 0},
		"a single file":       {mount.Mount{Source: file, Target: "/settings"}, project, 0},
		"any other directory": {mount.Mount{Source: dir, Target: "/media"}, nil, 0},
		"shared storage":      {mount.Mount{Source: dir, Target: "/var/lib/mysql"}, shared, 0},
	} {
		c.bind.Type = mount.TypeBind
		assigned := &state.AssignedTask{Task: state.Task{ServiceName: "db", Slot: 1}, ServiceLabels: c.labels}
		assigned.Spec.ContainerSpec = &swarm.ContainerSpec{Image: "app", Mounts: []mount.Mount{c.bind}}

		d := &directories{file: filepath.Join(t.TempDir(), directoriesFile), log: slog.Default()}
		for range 2 {
			if err := d.noteData(assigned); err != nil {
				t.Fatal(err)
			}
		}

		if got, err := d.withData(); err != nil || len(got) != c.want {
			t.Errorf("%s: the node reports %v, %v; want %d directories", name, got, err, c.want)
		}
	}
}
