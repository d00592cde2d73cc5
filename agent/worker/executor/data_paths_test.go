package executor_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/agent/worker/executor"
	"github.com/meshswarm/meshswarm/agent/worker/workertest"
	"github.com/meshswarm/meshswarm/state"
)

// ownHost keeps a node's volumes from those of other tests on the engine.
func ownHost(c *executor.Config) { c.Hostname = state.NewID() }

// Directories are reported once a task writes to them, and while they exist.
func TestWrittenDirectories(t *testing.T) {
	t.Parallel()
	n, dir := newNode(t, engine(t), ownHost), t.TempDir()
	for _, step := range []struct {
		source   string
		readOnly bool
		want     string
	}{
		{"", true, "[]"}, {"/data/pg", true, "[]"}, {"/data/pg/", false, "[/data/pg]"},
		{"/data", false, "[/data/pg /data]"},
	} {
		e, at := n.life(t), workertest.NewTask("print", "/proc/mounts")
		if step.readOnly {
			at.Task.Slot = 0 // a global service creates it
		}
		at.ServiceLabels = map[string]string{state.LabelVolumeBackup: "true"} // nothing in /tmp is data otherwise
		at.Spec.ContainerSpec.Mounts = []mount.Mount{{
			Type: mount.TypeBind, Source: dir + step.source, Target: "/in", ReadOnly: step.readOnly,
			BindOptions: &mount.BindOptions{CreateMountpoint: true},
		}}
		ended(t, e, run(t, e, at), at)
		paths, err := e.DataPaths(t.Context())
		var got []string
		for _, p := range paths {
			got = append(got, strings.TrimPrefix(p.Path, dir))
		}
		if err != nil || fmt.Sprint(got) != step.want {
			t.Errorf("after %+v: %v (%v)", step, got, err)
		}
	}
	if err := os.RemoveAll(dir + "/data"); err != nil {
		t.Fatal(err)
	}
	if paths, err := n.life(t).DataPaths(t.Context()); err != nil || len(paths) > 0 {
		t.Errorf("after their removal: %v (%v)", paths, err)
	}
}

// A slot's next task gets its unnamed volume, but does not start beside the last one.
func TestKeptVolumeHasOneWriter(t *testing.T) {
	t.Parallel()
	n := newNode(t, engine(t), ownHost)
	var kept string
	t.Cleanup(func() { _ = n.api.VolumeRemove(context.Background(), kept, true) })
	e, ctx, service := n.life(t), t.Context(), "test-"+state.NewID()
	next := func() state.AssignedTask {
		at := workertest.NewTask("run")
		at.Task.ServiceName, at.ServiceLabels = service, map[string]string{state.LabelKeepUnnamed: "true"}
		at.Spec.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Target: "/data"}}
		return at
	}
	first := run(t, e, next())
	second, err := e.Controller(next())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = second.Remove(context.Background()) })
	if err := second.Prepare(ctx); err != nil {
		t.Fatal(err)
	}
	if err := second.Start(ctx); !errors.Is(err, worker.ErrTemporary) {
		t.Errorf("beside the first task: %v", err)
	}
	if err := errors.Join(first.Shutdown(ctx), first.Remove(ctx), second.Start(ctx)); err != nil {
		t.Fatal(err)
	}
	paths, err := e.DataPaths(ctx)
	var own []state.DataPath
	for _, p := range paths {
		if p.Service == service {
			own, kept = append(own, p), p.Volume
		}
	}
	if err != nil || len(own) != 1 || own[0].Kind != state.PathKept || own[0].Path != "/data" || !own[0].Unused {
		t.Errorf("%+v (%v)", own, err)
	}
}
