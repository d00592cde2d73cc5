package facts

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

func TestMachinePathsAreMeasured(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		var size, walks, reports atomic.Int64
		f := newFacts(Config{
			Changed: func() { reports.Add(1) }, Trusts: func() []string { return nil },
			Measure: func(ctx context.Context, path string, limit int64) (int64, error) {
				switch {
				case path == "/hangs":
					<-ctx.Done()
				case path == "/gone":
					return 0, errors.New("missing")
				case limit > 0:
					walks.Add(1)
					return size.Load(), nil
				}
				return 0, nil
			},
		})
		close(f.looked)
		go f.followPaths(t.Context())
		want := func(after time.Duration, reported int64, paths ...state.MachinePath) {
			t.Helper()
			<-time.After(after) // on the bubble's clock
			synctest.Wait()
			if got := f.Get().MachinePaths; !slices.Equal(got, paths) || reports.Load() != reported {
				t.Errorf("%v after %d reports, want %v after %d", got, reports.Load(), paths, reported)
			}
		}

		task := state.AssignedTask{ServiceLabels: map[string]string{
			state.LabelMountBackup + "/media{{.Task.Slot}}": "false",
		}}
		task.Task.Slot, task.Spec.ContainerSpec = 1, &swarm.ContainerSpec{}
		for _, source := range []string{"/vault", "/media{{.Task.Slot}}", "/gone", "/hangs", "/var/run/docker.sock"} {
			task.Spec.ContainerSpec.Mounts = append(task.Spec.ContainerSpec.Mounts,
				mount.Mount{Type: mount.TypeBind, Source: source, Target: source})
		}
		gone, media := state.MachinePath{Path: "/gone", Err: "missing"}, state.MachinePath{Path: "/media1"}

		size.Store(1<<30 - 5)
		f.Assign(state.Assignments{Tasks: map[string]state.AssignedTask{"t": task}})
		want(0, 3, gone, media, state.MachinePath{Path: "/vault", Size: 1 << 30, Counted: true})

		size.Store(900 << 20)
		want(24*time.Hour, 3, gone, media, state.MachinePath{Path: "/vault", Size: 1 << 30, Counted: true})
		if walks.Load() > 35 {
			t.Errorf("the path was measured %d times in a day", walks.Load())
		}

		size.Store(2 << 30)
		want(lastMeasure, 4, gone, media, state.MachinePath{Path: "/vault", Size: 2 << 30, Counted: true})

		f.SwarmLevel = func() int { return state.Oldest }
		want(0, 4, gone, media, state.MachinePath{Path: "/vault", Size: 2 << 30})

		f.Assign(state.Assignments{})
		want(0, 4)
	})
}

func TestPipeIsNoData(t *testing.T) {
	pipe := filepath.Join(t.TempDir(), "commands")
	if err := unix.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}

	f := newFacts(Config{Measure: func(context.Context, string, int64) (int64, error) {
		return 0, errors.New("neither a directory nor a file")
	}})
	got, want := f.measure(t.Context(), pipe, pathWatch{}), state.MachinePath{Path: pipe, Special: true}
	if got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
