package volume

import (
	"slices"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/volume/disk"
	"github.com/meshswarm/meshswarm/state"
)

func TestTasksWaitForTheRestoreOfTheirPath(t *testing.T) {
	a := holding(func(_ *state.Assignments, s *state.VolumeSet) {
		s.InPlace, s.Holder, s.Paths = true, "lost", map[string]string{"data-1": "/shop/1/data"}
		s.Change = &state.HolderChange{Kind: state.ChangeFailover, To: "self"}
	})
	n := &Node{cfg: Config{NodeID: "self"}}

	for source, waits := range map[string]bool{
		"/shop/{{.Task.Slot}}/data": true, "/shop": true, "/shop/1/data/sub": true, "/shop/1/data2": false, "/": false,
	} {
		task := state.AssignedTask{Task: state.Task{Slot: 1}}
		task.Spec.ContainerSpec = &swarm.ContainerSpec{
			Mounts: []mount.Mount{{Type: mount.TypeBind, Source: source, ReadOnly: true}},
		}
		if err := n.awaitRestore(task, a); (err != nil) != waits {
			t.Errorf("a task with %s gets %v, want it to wait: %v", source, err, waits)
		}
	}
}

func (d *fakeDisk) WithPaths(map[string]string) Disk { return d }

func TestVanishedPathIsNotCreatedAgain(t *testing.T) {
	for name, c := range map[string]struct {
		missing          error
		snapshot, source string
		waits            bool
	}{
		"it has vanished":     {disk.ErrNoVolume, "a", "/shop/data", true},
		"a mount inside it":   {disk.ErrNoVolume, "a", "/shop/data/sub", true},
		"it exists":           {nil, "a", "/shop/data", false},
		"it has no snapshots": {disk.ErrNoVolume, "", "/shop/data", false},
		"another path":        {disk.ErrNoVolume, "a", "/shop/logs", false},
	} {
		n := &Node{cfg: Config{NodeID: "self", Disk: &fakeDisk{missing: c.missing}}}
		n.assigned = holding(func(_ *state.Assignments, s *state.VolumeSet) {
			s.InPlace, s.Paths = true, map[string]string{"data-1": "/shop/data"}
			s.Copies = []state.VolumeCopy{{Node: state.OffSite, Snapshot: c.snapshot}}
		})

		var task state.AssignedTask
		task.Spec.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeBind, Source: c.source}}}
		if err := n.Admit(t.Context(), task); (err != nil) != c.waits {
			t.Errorf("%s: the task gets %v, want it to wait: %v", name, err, c.waits)
		}
	}
}

func TestFormerHolderOfInPlaceSetKeepsItsVolumes(t *testing.T) {
	w := newTestSwarm(t, func(s *state.VolumeSet) {
		s.InPlace, s.Holder, s.Keepers = true, "other", nil
		s.Former = []state.FormerHolder{{Node: "self", Volumes: s.Volumes}}
	})
	w.await("the former holder's report", func(s *state.VolumeSet) bool { return len(s.Former) == 0 })

	d := w.disks["self"]
	d.with(func() {
		if slices.Contains(d.settled, "remove") {
			t.Error("the node has removed its own volume")
		}
	})

	f := NewFence(FenceConfig{NodeID: "self", Attached: func() []string { return nil }, Now: w.nodes["self"].cfg.Now})
	f.Assign(holding(func(_ *state.Assignments, s *state.VolumeSet) {
		s.InPlace, s.Holder = true, "other"
		s.Former = []state.FormerHolder{{Node: "self", Volumes: s.Volumes, Fork: true}}
	}))
	if f.Fenced("db") {
		t.Error("the task with the node's own volume is fenced")
	}
}
