package volume

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/volume/disk"
	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// unmounted is the Directories of a node from which this path has vanished.
type unmounted string

func (u unmounted) Vanished(_ context.Context, concerns func(string) bool) (string, error) {
	if concerns(string(u)) {
		return string(u), nil
	}
	return "", nil
}

func (unmounted) GiveUp(context.Context, string) (bool, error) { return false, nil }

// The node has no assignments, and so has heard from no leader.
func TestTasksWaitForUnmountedDisk(t *testing.T) {
	n := &Node{cfg: Config{NodeID: "self", Directories: unmounted("/mnt/disk")}}

	for source, want := range map[string]bool{"/mnt/disk": true, "/mnt/disk/new": true, "/mnt": false, "/srv": false} {
		var task state.AssignedTask
		task.Spec.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeBind, Source: source}}}

		err := n.Admit(t.Context(), task)
		waits := errors.Is(err, worker.ErrTemporary) && reason.FromError(err).Code == reason.VolumeVanished
		if waits != want || (err != nil) != want {
			t.Errorf("with %s, Admit() = %v, want the task to wait: %t", source, err, want)
		}
	}
}

func TestUnmountedDiskGetsNoSnapshot(t *testing.T) {
	for member, want := range map[string]bool{"/shop/data": true, "/shop": true, "/shop/logs": false} {
		n := &Node{cfg: Config{NodeID: "self", Directories: unmounted("/shop/data")}}
		s := &state.VolumeSet{Volumes: []string{"path"}, Paths: map[string]string{"path": member}}

		err := n.checkCapture(t.Context(), s)
		if (err != nil) != want || (want && !strings.Contains(err.Error(), "volume rm --force /shop/data@")) {
			t.Errorf("for %s, checkCapture() = %v, want a refusal with its remedy: %t", member, err, want)
		}
	}
}

func TestOnlyMissingPathIsGivenUp(t *testing.T) {
	for missing, want := range map[error]bool{disk.ErrNoVolume: true, nil: false} {
		n := &Node{cfg: Config{NodeID: "self", Disk: &fakeDisk{missing: missing}}}
		n.assigned = holding(func(_ *state.Assignments, s *state.VolumeSet) {
			s.InPlace, s.Paths = true, map[string]string{"data-1": "/shop/data"}
		})

		if got, err := n.GiveUpPath(t.Context(), "data-1"); got != want || err != nil {
			t.Errorf("if the disk says %v, GiveUpPath() = %t, %v, want %t", missing, got, err, want)
		}
	}
}
