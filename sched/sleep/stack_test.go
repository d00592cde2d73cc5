package sleep

import (
	"cmp"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

const idle = 15 * time.Minute

// world is a store with the stack blog, whose services web and db have one running task each.
type world struct {
	t     *testing.T
	store *state.Store
	now   time.Time
	usage Usage
	next  time.Time
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, store: state.New(), now: time.Date(2030, 1, 1, 12, 1, 0, 0, time.UTC)}
	w.usage = Usage{Causes: map[string]string{}, Complete: true, Applied: 1 << 40}
	w.put(&state.Cluster{ID: "c", Level: state.Level})
	w.addService("db")
	w.addService("web")
	return w
}

func (w *world) apply(ops ...state.Op) {
	w.t.Helper()
	if err := w.store.Apply(w.store.View().Index()+1, state.Batch{Ops: ops, Time: w.now}); err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) put(o state.Object) {
	w.t.Helper()
	if modified := o.Head().Modified; modified != 0 {
		w.apply(state.Op{Action: state.Update, Object: o, Expected: modified})
		return
	}
	w.apply(state.Op{Action: state.Create, Object: o})
}

func (w *world) addService(name string) {
	labels := map[string]string{state.LabelStack: "blog", state.LabelSleep: idle.String()}
	s := &state.Service{ID: name, Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: name, Labels: labels}}}
	s.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(1))}
	w.put(s)
	w.put(&state.Task{
		ID: name, ServiceID: name, Slot: 1, DesiredState: swarm.TaskStateRunning,
		Status: swarm.TaskStatus{State: swarm.TaskStateRunning},
	})
}

// addJob adds a job that runs at each full hour.
func (w *world) addJob() {
	s := w.store.View().Service("web").Clone()
	s.ID, s.Spec.Name, s.Header = "cron", "cron", state.Header{}
	s.Spec.Labels[state.LabelSchedule] = "0 * * * *"
	s.Spec.Mode, s.JobStatus = swarm.ServiceMode{GlobalJob: &swarm.GlobalJob{}}, &swarm.JobStatus{}
	s.Runs = state.Runs{Schedule: "0 * * * *", Checked: w.now}
	w.put(s)
}

func (w *world) service(name string, edit func(*state.Service)) {
	s := w.store.View().Service(name).Clone()
	edit(s)
	w.put(s)
}

// task replaces the task of a service.
func (w *world) task(name string, edit func(*state.Task)) {
	old := w.store.View().Task(name)
	w.apply(state.Op{Action: state.Delete, Object: old, Expected: old.Modified})

	t := old.Clone()
	t.Header = state.Header{}
	edit(t)
	w.put(t)
}

func (w *world) decide() {
	w.t.Helper()
	st := &stack{view: w.store.View(), usage: w.usage, now: w.now, name: "blog"}
	for _, s := range st.view.Services() {
		st.add(s)
	}
	st.decide()
	if st.wanted != "" {
		newRoom(st.view, st.usage, st.now).admit(st)
	}
	w.next = st.next
	if len(st.ops) > 0 {
		w.apply(st.ops...)
	}
}

// want lets time pass, makes one decision, and compares the services' phases, in the order of their names.
func (w *world) want(after time.Duration, phases string) {
	w.t.Helper()
	w.now = w.now.Add(after)
	w.decide()

	var got []string
	for _, s := range w.store.View().Services() {
		got = append(got, cmp.Or(string(s.Sleep.Phase), "awake"))
	}
	if strings.Join(got, " ") != phases {
		w.t.Fatalf("the phases are %v, want %s", got, phases)
	}
}

// fallAsleep also ends the tasks, as the scheduler does.
func (w *world) fallAsleep() {
	w.t.Helper()
	all := func(phase string) string {
		return strings.TrimSpace(strings.Repeat(phase+" ", len(w.store.View().Services())))
	}
	w.want(idle, all("closing"))
	w.want(0, all("asleep"))
	for _, t := range w.store.View().Tasks() {
		w.task(t.ID, func(t *state.Task) {
			t.DesiredState, t.Status.State, t.Stopped = swarm.TaskStateShutdown, swarm.TaskStateShutdown, true
		})
	}
}

// start does what the scheduler does when a service's turn has come.
func (w *world) start(name string, reached swarm.TaskState, crashes uint32) {
	w.service(name, func(s *state.Service) { s.Stopped, s.Starting = time.Time{}, false })
	if w.store.View().Task(name) != nil {
		w.task(name, func(t *state.Task) {
			t.DesiredState, t.Status.State, t.Stopped, t.Crashes = swarm.TaskStateRunning, reached, false, crashes
		})
	}
}

func (w *world) deploy(phase state.DeployPhase, listed ...state.ListedService) {
	w.put(&state.Deploy{Stack: "blog", Number: 1, Run: &state.DeployRun{Phase: phase, Listed: listed}})
}

func (w *world) oneOff(files bool) {
	w.put(&state.Task{
		ID: "run", ServiceID: "web", Hook: true, OneOff: true, Files: files, DesiredState: swarm.TaskStateReady,
	})
}

func TestIdleStackFallsAsleep(t *testing.T) {
	w := newWorld(t)
	w.want(idle-time.Second, "awake awake")
	if want := w.now.Add(time.Second); !w.next.Equal(want) {
		t.Errorf("the next check is at %v, want %v", w.next, want)
	}

	w.usage.Applied = w.store.View().Index()
	w.want(time.Second, "closing closing")
	w.want(0, "closing closing") // a node has yet to close its gates
	w.usage.Applied = w.store.View().Index()
	w.want(0, "asleep asleep")

	w.want(1000*time.Hour, "asleep asleep")
	if s := w.store.View().Service("web"); s.StackState() != state.StackAsleep || !w.next.IsZero() {
		t.Errorf("the state is %q, and the next check is at %v", s.StackState(), w.next)
	}
}

// reasons keep a stack awake.
var reasons = map[string]func(w *world){
	"a client":          func(w *world) { w.usage.Causes["db"] = "" },
	"a deploy":          func(w *world) { w.deploy(state.PhaseQueued) },
	"a one-off command": func(w *world) { w.oneOff(false) },
	"a copy of files":   func(w *world) { w.oneOff(true) },
	"a service without the label": func(w *world) {
		w.service("db", func(s *state.Service) { delete(s.Spec.Labels, state.LabelSleep) })
	},
	"a paused update": func(w *world) {
		w.service("db", func(s *state.Service) { s.UpdateStatus = &swarm.UpdateStatus{State: swarm.UpdateStatePaused} })
	},
	"a task that starts": func(w *world) {
		w.task("db", func(t *state.Task) { t.Status.State = swarm.TaskStateStarting })
	},
	"a task that is given up": func(w *world) {
		w.task("db", func(t *state.Task) {
			t.DesiredState, t.Status.State = swarm.TaskStateShutdown, swarm.TaskStateFailed
		})
	},
	"files that would be lost": func(w *world) {
		w.put(&state.Node{ID: "n", Paths: []state.DataPath{{Kind: state.PathDropped, Service: "db", Path: "/data"}}})
		w.task("db", func(t *state.Task) { t.NodeID = "n" })
	},
}

func TestWhatKeepsAStackAwake(t *testing.T) {
	for name, happen := range reasons {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			happen(w)
			w.want(2*idle, "awake awake")
		})
		t.Run(name+", at the last moment", func(t *testing.T) {
			w := newWorld(t)
			w.want(idle, "closing closing")
			happen(w)
			w.want(0, "awake awake")
		})
	}
}

func TestSilentNodeMayHaveClients(t *testing.T) {
	w := newWorld(t)
	w.usage.Complete = false
	w.want(2*idle, "awake awake")

	w.usage.Complete = true
	w.want(0, "closing closing")
	w.usage.Complete = false
	w.want(time.Second, "closing closing")
	w.want(state.SleepClosing.Limit(), "awake awake")
}

func TestWhatWakesAStack(t *testing.T) {
	for name, c := range map[string]struct {
		happen func(w *world)
		cause  string
	}{
		"a client":          {func(w *world) { w.usage.Causes["db"] = "psql" }, "psql"},
		"a presumed client": {reasons["a client"], ""},
		"a deploy":          {reasons["a deploy"], "a deploy"},
		"a one-off command": {reasons["a one-off command"], "a one-off command"},
		"a copy of files":   {reasons["a copy of files"], ""},
		"a new service":     {func(w *world) { w.addService("worker") }, "a change of service worker"},
		"another service's start": {func(w *world) {
			w.service("db", func(s *state.Service) { s.Start(w.now, "an update") })
		}, "an update"},
		"a client after stack stop": {func(w *world) {
			w.service("db", func(s *state.Service) { s.Stop(w.now) })
			w.service("web", func(s *state.Service) { s.Stop(w.now) })
			w.usage.Causes["web"] = "a request"
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.fallAsleep()
			c.happen(w)
			w.decide()

			if s := w.store.View().Service("web"); s.Sleep.Cause != c.cause || s.Starting != (c.cause != "") {
				t.Errorf("web is %q and woken by %q, want %q", s.StackState(), s.Sleep.Cause, c.cause)
			}
		})
	}
}

func TestClientsWaitForTheStart(t *testing.T) {
	waking := func(t *testing.T, listed ...state.ListedService) *world {
		w := newWorld(t)
		w.deploy(state.PhaseEnded, listed...)
		w.fallAsleep()
		w.usage.Causes["web"] = "a request"
		w.want(0, "waking waking")
		return w
	}
	needsDB := state.ListedService{Name: "web", After: []state.Condition{{Service: "db"}}}

	t.Run("of their service and its dependencies", func(t *testing.T) {
		w := waking(t, needsDB)
		w.service("db", func(s *state.Service) { s.Stopped, s.Starting = time.Time{}, false })
		w.want(0, "waking waking") // its next task does not exist yet
		w.start("web", swarm.TaskStateRunning, 0)
		w.start("db", swarm.TaskStateStarting, 0)
		w.want(0, "waking waking")

		w.start("web", swarm.TaskStateStarting, 0)
		w.start("db", swarm.TaskStateRunning, 0)
		w.want(0, "awake waking")
		w.start("web", swarm.TaskStateRunning, 0)
		w.want(0, "awake awake")
	})
	t.Run("until a dependency has failed", func(t *testing.T) {
		w := waking(t, needsDB)
		w.start("db", swarm.TaskStateStarting, maxCrashes-1)
		w.want(0, "waking waking")
		w.start("db", swarm.TaskStateStarting, maxCrashes)
		w.want(0, "awake awake")

		clear(w.usage.Causes)
		w.want(2*idle, "awake awake")
	})
	for _, end := range []swarm.TaskState{swarm.TaskStateFailed, swarm.TaskStateRejected, swarm.TaskStateComplete} {
		t.Run("until the scheduler has decided about a task that is "+string(end), func(t *testing.T) {
			w := waking(t)
			w.start("db", swarm.TaskStateRunning, 0)
			w.start("web", end, 0)
			w.want(0, "waking waking")
			w.want(0, "awake waking")

			w.task("web", func(t *state.Task) { t.DesiredState = swarm.TaskStateShutdown }) // it gets no successor
			w.want(0, "awake awake")
		})
	}
	t.Run("not of a job that has completed", func(t *testing.T) {
		w := waking(t)
		w.start("web", swarm.TaskStateRunning, 0)
		w.start("db", swarm.TaskStateComplete, 0)
		w.task("db", func(t *state.Task) { t.DesiredState = swarm.TaskStateComplete })
		w.want(0, "awake awake")
	})
	t.Run("for a limited time", func(t *testing.T) {
		w := waking(t)
		w.want(state.SleepWaking.Limit()-time.Second, "waking waking")
		w.want(time.Second, "awake awake")
	})
}

func TestJobWakesItsStack(t *testing.T) {
	w := newWorld(t)
	w.addJob()
	w.fallAsleep()
	w.want(0, "asleep asleep asleep")
	due := time.Date(2030, 1, 1, 13, 0, 0, 0, time.UTC)
	if !w.next.Equal(due) {
		t.Fatalf("the next check is at %v, want %v", w.next, due)
	}

	w.want(due.Sub(w.now), "waking waking waking")
	w.start("cron", "", 0)
	w.start("web", swarm.TaskStateRunning, 0)
	w.want(90*time.Second, "waking waking waking")

	w.start("db", swarm.TaskStateRunning, 0)
	w.want(0, "awake awake awake")
	if s := w.store.View().Service("cron"); !s.Runs.Current.Due.Equal(due) || s.Sleep.Cause != "job cron" {
		t.Errorf("the run is %+v, and the cause %q", s.Runs.Current, s.Sleep.Cause)
	}
	w.want(2*idle, "awake awake awake") // the run is in progress
}
