package volume

import (
	"errors"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/volume/disk"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

func TestPace(t *testing.T) {
	const ms, s, m = time.Millisecond, time.Second, time.Minute
	full := errors.New("disk full")
	// A step is an attempt, with the wait and the report that follow it.
	type step struct {
		took, pause           time.Duration
		err                   error
		wait, reported, every time.Duration
	}
	for name, c := range map[string]struct {
		fixed bool
		base  time.Duration
		last  state.HolderStatus
		steps []step
	}{
		"short pauses": {base: m, steps: []step{{5 * s, 300 * ms, nil, 55 * s, 300 * ms, 0}}},
		"a long pause": {base: m, steps: []step{{m, 10 * s, nil, 20 * m, 10 * s, 21 * m}}},
		"a fixed interval": {fixed: true, base: m, steps: []step{
			{20 * s, 10 * s, nil, 40 * s, 10 * s, 0},
			{2 * m, 10 * s, nil, 6 * s, 10 * s, 0},
		}},
		"a longer base": {base: 60 * m, steps: []step{{m, 10 * s, nil, 59 * m, 10 * s, 60 * m}}},
		"the copies stay old for one more interval": {base: m, steps: []step{
			{m, 10 * s, nil, 20 * m, 10 * s, 21 * m},
			{s, 100 * ms, nil, 59 * s, 100 * ms, 21 * m},
			{s, 100 * ms, nil, 59 * s, 100 * ms, 0},
		}},
		"no writers": {base: m, last: state.HolderStatus{Pause: 10 * s, Every: 21 * m}, steps: []step{
			{s, 0, nil, 59 * s, 10 * s, 21 * m},
		}},
		"failed pauses count": {base: m, steps: []step{
			{20 * s, 8 * s, disk.ErrBudget, 16 * m, 8 * s, 16 * m},
			{20 * s, s, disk.ErrWritten, 2 * m, 8 * s, 16 * m},
		}},
		"a task stops during a pause": {base: m, steps: []step{{20 * s, 2 * s, disk.ErrStopping, 4 * m, 2 * s, 4 * m}}},
		"a task starts":               {base: m, steps: []step{{s, 0, disk.ErrStarting, 0, 0, 0}}},
		"failures without a pause": {fixed: true, base: 60 * m, steps: []step{
			{s, 0, full, m, 0, 0},
			{s, 0, full, 2 * m, 0, 0},
			{m, s, nil, 59 * m, s, 0},
			{s, 0, full, m, s, 0},
		}},
		"refusals that read for long": {fixed: true, base: m, steps: []step{
			{40 * s, 0, disk.ErrBudget, 20 * s, 0, 0},
			{40 * s, 0, disk.ErrBudget, 160 * s, 0, 0},
		}},
	} {
		t.Run(name, func(t *testing.T) {
			p, now := newPace(state.CopyPolicy{Every: m, AutoEvery: !c.fixed}, c.last), time.Unix(0, 0)
			for i, want := range c.steps {
				wait := p.next(c.base, attempt{now, now.Add(want.took), want.pause, want.err})
				var got state.HolderStatus
				p.report(&got)
				if wait != want.wait || got.Pause != want.reported || got.Every != want.every {
					t.Errorf("step %d: wait %v, pause %v, every %v; want %v, %v, %v", i, wait, got.Pause, got.Every,
						want.wait, want.reported, want.every)
				}
				now = now.Add(want.took + wait)
			}
		})
	}
}

// A requested snapshot that fails must not bring the next pause forward.
func TestRetryKeepsTheRest(t *testing.T) {
	p, now := newPace(state.CopyPolicy{Every: time.Minute, AutoEvery: true}, state.HolderStatus{}), time.Unix(0, 0)
	p.next(time.Minute, attempt{now, now, 10 * time.Second, nil})
	now = now.Add(5 * time.Minute)
	if wait := p.next(time.Minute, attempt{now, now, 0, errors.New("disk full")}); wait != 15*time.Minute {
		t.Errorf("the next attempt is due in %v", wait)
	}
}

func TestHolderAdapts(t *testing.T) {
	w := newTestSwarm(t, func(s *state.VolumeSet) { s.Users = []state.VolumeUser{{Service: "db"}} })
	w.copied()
	d := w.disks["self"]
	stretch := func() (s *disk.Stretch) { d.with(func() { s = d.stretch }); return s }
	if stretch() != nil {
		t.Error("a fixed limit may be exceeded")
	}
	w.update(func(s *state.VolumeSet) { s.Policy.AutoEvery, s.Policy.AutoPause = true, true })
	polltest.Until(t, "a pause that adapts", func() bool { return stretch() != nil })
	d.with(func() { d.pause = 10 * time.Second })
	w.await("the longer interval", func(s *state.VolumeSet) bool {
		return s.Status.Every >= 20*time.Minute && s.Status.Pause == 10*time.Second
	})
	if stretch().Stopping() {
		t.Error("the writer is taken to be stopping")
	}
	w.changeWriter(func(t *state.AssignedTask) { t.Task.DesiredState = swarm.TaskStateShutdown })
	if !stretch().Stopping() {
		t.Error("the pause would outlast the writer's grace period")
	}

	// The final snapshot does not wait for the interval, and does not erase the cost.
	d.with(func() { d.pause = 0 })
	w.changeWriter(func(t *state.AssignedTask) { t.Task.Status.State = swarm.TaskStateShutdown })
	s := w.await("the final snapshot", func(s *state.VolumeSet) bool { return s.HasFinal("keeper") })
	if s.Status.Every < 20*time.Minute || s.Status.Pause != 10*time.Second || stretch().Last != 10*time.Second {
		t.Errorf("after the final snapshot: %+v, %+v", s.Status, stretch())
	}
	w.update(func(s *state.VolumeSet) { s.Policy.AutoEvery = false })
	w.await("the fixed interval", func(s *state.VolumeSet) bool { return s.Status.Every == 0 })
}

// A node that has restarted, or has just become the holder, finds the cost in its assignments.
func TestCostIsInherited(t *testing.T) {
	w := newTestSwarm(t, func(s *state.VolumeSet) {
		s.Policy.AutoEvery, s.Policy.AutoPause = true, true
		s.Status = state.HolderStatus{Pause: 10 * time.Second, Every: 25 * time.Minute}
	})
	s := w.await("a copy", func(s *state.VolumeSet) bool { return s.Copy("keeper").Snapshot != "" })
	if s.Status.Pause != 10*time.Second || s.Status.Every < 20*time.Minute {
		t.Errorf("%+v", s.Status)
	}
}
