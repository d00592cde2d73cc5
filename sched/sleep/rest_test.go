package sleep

import (
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// newWorldWithoutRestart returns a world whose service db has no `restart`, and has just started.
func newWorldWithoutRestart(t *testing.T) *world {
	w := newWorld(t)
	w.service("db", func(s *state.Service) { s.Spec.Labels[state.LabelMayFinish] = "true" })
	w.task("db", func(t *state.Task) { t.ID, t.RunningAt = "db.1", w.now })
	return w
}

// addEarlierTask gives db a task that has ended.
func (w *world) addEarlierTask(id string, edit func(*state.Task)) {
	t := &state.Task{ID: id, ServiceID: "db", Slot: 1, DesiredState: swarm.TaskStateShutdown}
	edit(t)
	w.put(t)
}

func finish(t *state.Task) {
	t.DesiredState, t.Status.State = swarm.TaskStateShutdown, swarm.TaskStateComplete
	t.SetMessages(reason.Public("finished").As(reason.RanOnce), reason.Message{})
}

func stop(t *state.Task) { t.Status.State, t.Stopped = swarm.TaskStateShutdown, true }

func TestCommandKeepsItsStackAwake(t *testing.T) {
	w := newWorldWithoutRestart(t)
	w.want(2*idle, "awake awake")

	w.task("db.1", func(t *state.Task) {
		finish(t)
		t.AppliedAt = w.now
	})
	w.want(idle-time.Second, "awake awake")
	w.want(time.Second, "closing closing")
}

func TestWorkerSleepsAfterAnHour(t *testing.T) {
	w := newWorldWithoutRestart(t)
	w.want(longestCommand-time.Second, "awake awake")
	w.want(time.Second, "closing closing")
}

func TestWhatIsACommand(t *testing.T) {
	wake := func(w *world) { w.service("db", func(s *state.Service) { s.Sleep.Woken = w.now }) }
	for name, c := range map[string]struct {
		prepare func(*world)
		want    string
	}{
		"a server": {func(w *world) { w.task("db.1", func(t *state.Task) { t.Served = true }) }, "closing closing"},
		"a command with a restart policy": {func(w *world) {
			w.service("db", func(s *state.Service) {
				delete(s.Spec.Labels, state.LabelMayFinish)
				s.Spec.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone}
			})
		}, "awake awake"},
		"a worker that has slept": {func(w *world) {
			w.addEarlierTask("slept", stop)
			wake(w)
		}, "closing closing"},
		"a new command in a stack that has slept": {wake, "awake awake"},
		"a command that stack stop has interrupted": {
			func(w *world) { w.addEarlierTask("interrupted", stop) }, "awake awake",
		},
		"a command that was interrupted, and has finished since": {func(w *world) {
			w.addEarlierTask("interrupted", stop)
			w.addEarlierTask("finished", finish)
			wake(w)
		}, "awake awake"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorldWithoutRestart(t)
			c.prepare(w)
			w.want(idle, c.want)
		})
	}
}
