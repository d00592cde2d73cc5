package executor_test

import (
	"errors"
	"testing"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/agent/worker/workertest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/state"
)

func asHook(change func(*state.AssignedTask)) func(*state.AssignedTask) {
	return func(at *state.AssignedTask) {
		change(at)
		at.Task.Hook, at.Task.SharesKept = true, true
	}
}

func TestHookMigratesWrittenVolume(t *testing.T) {
	skiptest.NotInCI(t)
	s := newStage(t, keepsAll())
	old := s.start(s.image("1", "/data"), "run")
	old.do("write", "/data/db", "old schema")

	hook := s.start(asHook(s.image("2", "/data")), "run")
	hook.do("expect", "/data/db", "old schema")
	hook.do("write", "/data/db", "new schema")
	old.do("expect", "/data/db", "new schema")
	hook.stop()

	next := s.prepare(s.image("2", "/data"), "run")
	if err := next.Start(t.Context()); !errors.Is(err, worker.ErrOldTasksRun) {
		t.Fatalf("starting beside the old task gives %v, want it to wait", err)
	}
	old.stop()
	s.must(next.Start(t.Context()))
	next.do("expect", "/data/db", "new schema")
}

func TestHookPassesOnVolumeOfNewImage(t *testing.T) {
	skiptest.NotInCI(t)
	s := newStage(t, keepsAll())
	old := s.start(s.image("1", "/www"), "run")

	hook := s.start(asHook(s.image("2", "/www")), "run")
	hook.do("expect", "/www/index", "2")
	hook.do("write", "/www/built", "by the hook")
	hook.stop()
	s.must(hook.Remove(t.Context()))
	old.do("expect", "/www/index", "1")

	next := s.prepare(s.image("2", "/www"), "run")
	old.stop()
	s.must(next.Start(t.Context()))
	next.do("expect", "/www/index", "2")
	next.do("expect", "/www/built", "by the hook")
}

// With a volume of its own, the hook's files would displace those that the old task saves when it stops.
func TestHookSharesVolumeThatIsStillEmpty(t *testing.T) {
	skiptest.NotInCI(t)
	s := newStage(t, keepsAll())
	old := s.start(s.image("1", "/data"), "dump", "/data/db", "retained")

	hook := s.start(asHook(s.image("2", "/data")), "run")
	hook.do("write", "/data/schema", "2")
	hook.stop()
	old.stop()

	next := s.start(s.image("2", "/data"), "run")
	next.do("expect", "/data/db", "retained")
	next.do("expect", "/data/schema", "2")
}

// Only the service's image says that there is a volume at the path.
func TestHookOfOtherImageGetsKeptVolume(t *testing.T) {
	skiptest.NotInCI(t)
	s := newStage(t, keepsAll())
	s.start(s.image("1", "/data"), "run").do("write", "/data/db", "row")

	hook := s.start(asHook(func(at *state.AssignedTask) {
		at.Task.OtherImage, at.Spec.ContainerSpec.Image = true, workertest.Image
	}), "run")

	hook.do("expect", "/data/db", "row")
}

func TestOneOffCommandGetsNoKeptVolume(t *testing.T) {
	skiptest.NotInCI(t)
	s := newStage(t, keepsAll())
	old := s.start(s.image("1", "/data"), "run")
	old.do("write", "/data/db", "row")

	s.start(func(at *state.AssignedTask) {
		s.image("1", "/data")(at)
		at.Task.Hook, at.Task.OneOff = true, true
	}, "run").do("write", "/data/db", "scratch")

	old.do("expect", "/data/db", "row")
}

func TestHookMigratesAdoptedVolume(t *testing.T) {
	skiptest.NotInCI(t)
	t.Parallel()
	for name, oldEndsFirst := range map[string]bool{"beside the old task": false, "after its end": true} {
		t.Run(name, func(t *testing.T) {
			s := newStage(t, keepsAll())
			old := s.startUnkept(s.image("1", "/data"), "/data/db", "kept /data unused=false")

			hook := s.prepare(asHook(s.image("2", "/data")), "run")
			if oldEndsFirst {
				old.stop()
			}
			s.must(hook.Start(t.Context()))
			hook.do("expect", "/data/db", "picture")
			hook.do("write", "/data/db", "migrated")
			hook.stop()

			next := s.prepare(s.image("2", "/data"), "run")
			old.stop()
			s.must(errors.Join(old.Remove(t.Context()), next.Start(t.Context()), hook.Remove(t.Context())))
			next.do("expect", "/data/db", "migrated")
		})
	}
}
