package executor_test

import (
	"errors"
	"maps"
	"testing"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/agent/worker/workertest"
	"github.com/meshswarm/meshswarm/state"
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
	if awaited := s.ask(state.VolumesDiscard, discarded); len(awaited) != 1 {
		t.Errorf("the node waits for %v, want the running task", awaited)
	}
	early := workertest.NewTask("dump")
	early.Task.ServiceName, early.ServiceLabels = s.service, maps.Clone(s.labels)
	s.ofShop("conf=1", discarded)(&early)
	c, err := s.e.Controller(early)
	s.must(err)
	if err := c.Prepare(t.Context()); !errors.Is(err, worker.ErrTemporary) {
		t.Errorf("beside the old task: %v", err)
	}
	s.must(c.Remove(t.Context()))

	old.stop()
	next := s.start(s.ofShop("conf=1", discarded), "dump")
	next.do("expect", "/app/conf", "1")
	next.stop()
	s.ask(state.VolumesDiscard, discarded)
	if left := s.engineVolumes(t.Context()); len(left) != 1 {
		t.Fatalf("after a late request: %v", left)
	}
	s.ask(state.VolumesDiscard, s.identify())
	if left := s.engineVolumes(t.Context()); len(left) != 0 {
		t.Errorf("left: %v", left)
	}
}

func TestDropOnlyUnchanged(t *testing.T) {
	for _, tt := range []struct {
		name, files      string
		isPlain, written bool
		left             int
	}{
		{name: "unchanged", files: "conf=1"},
		{name: "changed", files: "conf=1", written: true, left: 1},
		{name: "with a file that git lacks", files: "untracked=1", left: 1},
		{name: "empty"},
		{name: "no longer empty", written: true, left: 1},
		{name: "empty, but no path of a project", isPlain: true, left: 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := newStage(t, nil)
			a := s.start(func(at *state.AssignedTask) {
				s.ofShop(tt.files)(at)
				c := at.Spec.ContainerSpec
				if tt.files == "" {
					c.Secrets, c.Mounts = nil, c.Mounts[:1]
					delete(c.Mounts[0].VolumeOptions.Labels, state.LabelSeeded)
				}
				if tt.isPlain {
					delete(c.Mounts[0].VolumeOptions.Labels, state.LabelProjectPath)
				}
			}, "dump")
			volume := s.identify()
			if awaited := s.ask(state.VolumesDropUnchanged, volume); len(awaited) == 0 && !tt.isPlain {
				t.Error("the node does not wait for the task")
			}
			if tt.written {
				a.do("write", "/app/upload", "picture")
			}
			a.stop()
			s.must(a.Remove(t.Context()))
			s.ask(state.VolumesDropUnchanged, volume)
			if got := s.engineVolumes(t.Context()); len(got) != tt.left {
				t.Errorf("left: %v", got)
			}
		})
	}
}
