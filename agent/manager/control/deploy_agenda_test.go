package control

import (
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

// A step takes a branch of the store and converts the stack's tasks, so an idle stack must not get any.
func TestIdleStacksGetNoSteps(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		_, err := w.submit("web=app:1")
		w.must(err)
		w.settle()
		w.endTerm()

		// Each step asks for the time, and so does each pass.
		var clockReads int
		w.backend.Now = func() time.Time {
			clockReads++
			return time.Now()
		}
		d := deployRunner{Backend: w.backend}
		stepsInAMinute := func() int {
			const passes = 60
			clockReads = 0
			for range passes {
				w.pass(time.Second)
				d.pass(t.Context())
			}
			return clockReads - passes
		}
		change := func(edit func(*state.Service)) {
			s := w.store.View().ServiceByName("web").Clone()
			edit(s)
			w.must(w.propose(updateOp(s)))
		}

		change(func(s *state.Service) { s.Stop(time.Now()) })
		if steps := stepsInAMinute(); steps != 0 {
			t.Errorf("a stopped stack gets %d steps", steps)
		}

		change(func(s *state.Service) { s.Stopped = time.Time{} })
		if stepsInAMinute() == 0 {
			t.Error("a stack that runs again soon after its deploy is not watched")
		}

		w.pass(time.Hour)
		if steps := stepsInAMinute(); steps != 0 {
			t.Errorf("an hour after its deploy, a stack gets %d steps", steps)
		}
	})
}
