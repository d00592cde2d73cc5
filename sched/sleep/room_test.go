package sleep

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

const mib = 1 << 20

// cacheWorld has stacks of one service with one task. All three have the same name.
type cacheWorld struct {
	*world
	queue *queue
}

func newCacheWorld(t *testing.T) cacheWorld {
	w := &world{t: t, store: state.New(), now: time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)}
	w.usage = Usage{
		Causes: map[string]string{}, Idle: map[string]time.Time{}, Loads: map[string]*Load{},
		Complete: true, Applied: 1 << 40,
	}
	w.put(&state.Cluster{ID: "c", Level: state.Level})
	return cacheWorld{w, newQueue(slog.New(slog.DiscardHandler))}
}

// node adds a node with so many MiB beyond its reserve.
func (w cacheWorld) node(id string, free int64) {
	n := &state.Node{ID: id}
	n.Status.State, n.Spec.Availability = swarm.NodeStateReady, swarm.NodeAvailabilityActive
	w.put(n)

	load := &Load{Total: 1024 * mib, Tasks: map[string]TaskLoad{}}
	load.Available = reserve(load) + free*mib
	w.usage.Loads[id] = load
}

// idle adds a stack that is awake. It was used later than those added before it.
func (w cacheWorld) idle(name, node string, size int64) {
	w.addService(name)
	w.service(name, func(s *state.Service) {
		s.Spec.Labels[state.LabelStack], s.Spec.TaskTemplate.ContainerSpec = name, &swarm.ContainerSpec{}
	})
	w.task(name, func(t *state.Task) { t.NodeID = node })
	w.usage.Loads[node].Tasks[name] = TaskLoad{Memory: size * mib, Peak: size * mib, Quiet: true}

	w.now = w.now.Add(10 * time.Second)
	w.usage.Causes[name], w.usage.Idle[name] = "", w.now
}

func (w cacheWorld) inUse(name, node string, size int64) {
	w.idle(name, node, size)
	delete(w.usage.Idle, name)
}

// wanted adds a stack that sleeps, and has a client.
func (w cacheWorld) wanted(name, node string, size int64) {
	w.inUse(name, node, size)
	w.service(name, func(s *state.Service) {
		s.Stopped, s.Sleep = w.now, state.Sleep{Phase: state.SleepAsleep, Memory: size * mib}
	})
	w.end(name)
	w.usage.Loads[node].Available -= size * mib
	w.usage.Causes[name] = "a client"
}

// end ends a stack's task, and frees its memory.
func (w cacheWorld) end(name string) {
	w.task(name, func(t *state.Task) {
		t.DesiredState, t.Status.State, t.Stopped = swarm.TaskStateShutdown, swarm.TaskStateShutdown, true
	})

	load := w.usage.Loads[w.store.View().Task(name).NodeID]
	load.Available += load.Tasks[name].Memory
	delete(load.Tasks, name)
}

func (w cacheWorld) pin(name string) {
	w.service(name, func(s *state.Service) {
		s.Spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: "data"}}
	})
}

// want makes one pass, and compares the stacks that it has changed, as "name:phase", with "@node" after waking.
func (w cacheWorld) want(changes string) {
	w.t.Helper()
	w.now = w.now.Add(time.Second)
	view, stacks := w.store.View(), map[string]*stack{}
	for _, s := range view.Services() {
		st := newStack(view, w.usage, w.now, s.ID)
		st.decide()
		stacks[s.ID] = st
		w.queue.note(st)
	}
	w.queue.serve(view, w.usage, w.now, func(name string) *stack { return stacks[name] })

	var got []string
	for _, s := range view.Services() {
		if ops := stacks[s.ID].ops; len(ops) > 0 {
			w.apply(ops...)
			sleep := w.store.View().Service(s.ID).Sleep
			got = append(got, strings.TrimSuffix(s.ID+":"+string(sleep.Phase)+"@"+sleep.Node, "@"))
		}
	}
	if strings.Join(got, " ") != changes {
		w.t.Fatalf("the changes are %q, want %q", got, changes)
	}
}

func TestRoom(t *testing.T) {
	for name, test := range map[string]func(w cacheWorld){
		"what fits wakes at once, and keeps its room": func(w cacheWorld) {
			w.node("n", 150)
			w.wanted("a", "n", 100)
			w.wanted("b", "n", 100)
			w.wanted("c", "n", 50)
			w.want("a:waking@n c:waking@n")
			w.want("")
		},
		"the stacks that were used longest ago make room, and no more": func(w cacheWorld) {
			w.node("n", 10)
			w.idle("z", "n", 50)
			w.idle("b", "n", 50)
			w.idle("c", "n", 50)
			w.wanted("a", "n", 100)
			w.want("b:closing z:closing")
			w.want("b:asleep z:asleep")
			w.end("z")
			w.want("")
			w.end("b")
			w.want("a:waking@n")

			if got := w.store.View().Service("z").Sleep.Memory; got != 50*mib {
				w.t.Errorf("z remembers %d bytes", got)
			}
		},
		"a client saves the stack that is closing": func(w cacheWorld) {
			w.node("n", 0)
			w.idle("b", "n", 100)
			w.idle("c", "n", 100)
			w.wanted("a", "n", 100)
			w.want("b:closing")
			delete(w.usage.Idle, "b")
			w.want("b:")
			w.want("c:closing")
		},
		"a stack with a client, a busy task or a command stays": func(w cacheWorld) {
			w.node("n", 0)
			w.inUse("b", "n", 100)
			w.idle("c", "n", 100)
			w.usage.Loads["n"].Tasks["c"] = TaskLoad{Memory: 100 * mib}
			w.idle("web", "n", 100)
			w.oneOff(false)
			w.wanted("a", "n", 100)
			w.want("")

			w.usage.Idle["b"] = w.now
			w.want("b:closing")
		},
		"a stack that never sleeps stays, and the other wakes anyway": func(w cacheWorld) {
			w.node("n", -50)
			w.idle("b", "n", 100)
			w.service("b", func(s *state.Service) { delete(s.Spec.Labels, state.LabelSleep) })
			delete(w.usage.Loads["n"].Tasks, "b")
			w.wanted("a", "n", 500)
			w.wanted("c", "n", 500)
			w.want("a:waking@n")
			w.want("")
		},
		"no stack waits for one that is broken": func(w cacheWorld) {
			w.node("n", 0)
			w.idle("b", "n", 100)
			w.task("b", func(t *state.Task) { t.Status.State, t.Crashes = swarm.TaskStateReady, 5 })
			w.wanted("a", "n", 100)
			w.want("a:waking@n")
		},
		"after a reboot, what never sleeps takes its memory first": func(w cacheWorld) {
			w.node("n", 300)
			w.wanted("a", "n", 100)
			w.idle("b", "n", 0)
			w.service("b", func(s *state.Service) { delete(s.Spec.Labels, state.LabelSleep) })
			w.end("b")
			w.task("b", func(t *state.Task) { t.Stopped = false })

			w.now = w.now.Add(time.Hour)
			w.put(&state.Task{ID: "b2", ServiceID: "b", Slot: 1, NodeID: "n", DesiredState: swarm.TaskStateRunning})
			w.want("")

			w.task("b2", func(t *state.Task) { t.Status.State, t.RunningAt = swarm.TaskStateRunning, w.now })
			w.want("")
			w.now = w.now.Add(growthTime)
			w.want("a:waking@n")
		},
		"nothing sleeps in vain, and a small stack passes a large one": func(w cacheWorld) {
			w.node("n", 20)
			w.idle("b", "n", 20)
			w.inUse("c", "n", 300)
			w.wanted("a", "n", 200)
			w.wanted("d", "n", 10)
			w.want("d:waking@n")
		},
		"room that is being made is not given to a later stack": func(w cacheWorld) {
			w.node("n", 50)
			w.idle("b", "n", 50)
			w.wanted("z", "n", 100)
			w.want("b:closing")
			w.want("b:asleep")
			w.wanted("a", "n", 30)
			w.want("")
			w.end("b")
			w.want("z:waking@n")
		},
		"a client that has given up needs no room": func(w cacheWorld) {
			w.node("n", 0)
			w.inUse("b", "n", 100)
			w.wanted("a", "n", 100)
			w.want("")
			delete(w.usage.Causes, "a")
			w.usage.Idle["b"] = w.now
			w.want("")
		},
		"a stack without data goes where room is": func(w cacheWorld) {
			w.node("m", 100)
			w.node("n", 0)
			w.idle("b", "n", 100)
			w.wanted("a", "n", 100)
			w.want("a:waking@m")
		},
		"a stack with data gets room on its node": func(w cacheWorld) {
			w.node("m", 500)
			w.node("n", 0)
			w.idle("c", "m", 100)
			w.idle("b", "n", 100)
			w.wanted("a", "n", 100)
			w.pin("a")
			w.want("b:closing")
		},
		"it waits for a node that can have it, instead of overfilling another": func(w cacheWorld) {
			w.node("m", 0)
			w.node("n", 0)
			w.inUse("b", "m", 100)
			w.wanted("a", "n", 100)
			w.want("")
		},
		"it waits for its node's report, which need not have a load": func(w cacheWorld) {
			w.node("n", 0)
			w.wanted("a", "n", 100)
			w.wanted("b", "n", 100)
			delete(w.usage.Loads, "n")
			w.want("")
			w.usage.Loads["n"] = nil
			w.want("a:waking@n b:waking@n")
		},
		"idle stacks restore the reserve, but one stays": func(w cacheWorld) {
			w.node("n", -70)
			w.idle("a", "n", 20)
			w.idle("b", "n", 20)
			w.idle("c", "n", 20)
			w.want("a:closing b:closing")
		},
		"a stack in use is promised what it has needed before": func(w cacheWorld) {
			w.node("n", 150)
			w.inUse("b", "n", 10)
			w.service("b", func(s *state.Service) { s.Sleep.Memory = 110 * mib })
			w.wanted("a", "n", 100)
			w.want("")
		},
		"a change does not wait": func(w cacheWorld) {
			w.node("n", 0)
			w.inUse("b", "n", 100)
			w.wanted("a", "n", 100)
			w.put(&state.Deploy{Stack: "a", Number: 1, Run: &state.DeployRun{Phase: state.PhaseRunning}})
			w.want("a:waking")
		},
	} {
		t.Run(name, func(t *testing.T) { test(newCacheWorld(t)) })
	}
}
