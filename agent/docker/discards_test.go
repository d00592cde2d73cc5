package docker_test

import (
	"errors"
	"maps"
	"testing"

	"github.com/meshswarm/meshswarm/agent/task"
	"github.com/meshswarm/meshswarm/agent/task/tasktest"
	"github.com/meshswarm/meshswarm/internal/stackvolume"
	"github.com/meshswarm/meshswarm/raft/state"
)

// ofShop is stage.seeded for a volume of the stack shop.
func (s *stage) ofShop(files string, discards ...state.Discard) func(*state.AssignedTask) {
	return func(at *state.AssignedTask) {
		s.seeded(files, "")(at)
		at.Spec.ContainerSpec.Mounts[0].VolumeOptions.Labels[state.LabelStack] = "shop"
		at.Discards = discards
	}
}

// identify returns a discard of the service's volume, from the node's report.
func (s *stage) identify() state.Discard {
	s.Helper()
	all, err := s.e.DataVolumes(s.Context())
	s.must(err)
	for _, v := range all {
		if v.Name == s.service && v.Stack == "shop" && v.ID != "" {
			return state.Discard{Name: v.Name, Stack: v.Stack, ID: v.ID}
		}
	}
	s.Fatalf("the node reports %+v", all)
	return state.Discard{}
}

func (s *stage) ask(do string, d state.Discard) (awaited []string) {
	s.Helper()
	answer, err := s.e.StackVolumes(s.Context(), state.VolumeRequest{Do: do, Name: d.Name, Stack: d.Stack, ID: d.ID})
	s.must(err)
	return answer.Users
}

// A new task neither starts on a discarded volume, nor loses its own to a late request.
func TestDiscardGoesByIdentity(t *testing.T) {
	s := newStage(t, nil)
	old := s.start(s.ofShop("conf=1"), "dump")
	old.do("write", "/app/conf", "old data")
	discarded := s.identify()
	if awaited := s.ask(stackvolume.Discard, discarded); len(awaited) != 1 {
		t.Errorf("the node waits for %v, want the running task", awaited)
	}
	early := tasktest.NewTask("dump")
	early.Task.ServiceName, early.ServiceLabels = s.service, maps.Clone(s.labels)
	s.ofShop("conf=1", discarded)(&early)
	c, err := s.e.Controller(early)
	s.must(err)
	if err := c.Prepare(t.Context()); !errors.Is(err, task.ErrTemporary) {
		t.Errorf("beside the old task: %v", err)
	}
	s.must(c.Remove(t.Context()))

	old.stop()
	next := s.start(s.ofShop("conf=1", discarded), "dump")
	next.do("expect", "/app/conf", "1")
	next.stop()
	s.ask(stackvolume.Discard, discarded)
	if left := s.engineVolumes(t.Context()); len(left) != 1 {
		t.Fatalf("after a late request: %v", left)
	}
	s.ask(stackvolume.Discard, s.identify())
	if left := s.engineVolumes(t.Context()); len(left) != 0 {
		t.Errorf("left: %v", left)
	}
}

func TestDropOnlyUnchanged(t *testing.T) {
	for name, left := range map[string]int{"unchanged": 0, "changed": 1} {
		t.Run(name, func(t *testing.T) {
			s := newStage(t, nil)
			a := s.start(s.ofShop("conf=1"), "dump")
			volume := s.identify()
			s.ask(stackvolume.DropUnchanged, volume)
			a.do("expect", "/app/conf", "1")
			if name == "changed" {
				a.do("write", "/app/upload", "picture")
			}
			a.stop()
			s.must(a.Remove(t.Context()))
			s.ask(stackvolume.DropUnchanged, volume)
			if got := s.engineVolumes(t.Context()); len(got) != left {
				t.Errorf("left: %v", got)
			}
		})
	}
}
