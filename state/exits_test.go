package state

import (
	"slices"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state/reason"
)

func TestKeepFinished(t *testing.T) {
	withImage := func(version uint64, image string) *Service {
		s := &Service{ID: "seed", SpecVersion: version}
		s.Spec.Name = "seed"
		s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: image}
		return s
	}
	earlier, old, next := withImage(1, "seed:1"), withImage(2, "seed:2"), withImage(3, "seed:2")
	ops := []Op{
		{Action: Create, Object: old},
		{Action: Create, Object: earlier.Revision()},
		{Action: Create, Object: old.Revision()},
	}
	for id, c := range map[string]struct {
		version uint64
		reached swarm.TaskState
		code    reason.Code
	}{
		"finished":                 {2, swarm.TaskStateComplete, reason.RanOnce},
		"running":                  {2, swarm.TaskStateRunning, ""},
		"failed":                   {2, swarm.TaskStateFailed, ""},
		"a server that has exited": {2, swarm.TaskStateComplete, ""},
		"due for another update":   {1, swarm.TaskStateComplete, reason.RanOnce},
	} {
		task := &Task{ID: id, ServiceID: "seed", Slot: 1, SpecVersion: c.version}
		task.Status.State = c.reached
		task.SetMessages(reason.Public("ended").As(c.code), reason.Message{})
		ops = append(ops, Op{Action: Create, Object: task})
	}
	store := New()
	if err := store.Apply(1, Batch{Ops: ops}); err != nil {
		t.Fatal(err)
	}

	var kept []string
	for _, op := range store.View().KeepFinished(old, next) {
		if task := op.Object.(*Task); task.SpecVersion == next.SpecVersion {
			kept = append(kept, task.ID)
		}
	}
	if want := []string{"finished"}; !slices.Equal(kept, want) {
		t.Errorf("the tasks %q count for the next spec, want %q", kept, want)
	}
}
