package worker_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

func dependents(names ...string) func(*state.AssignedTask) {
	return func(t *state.AssignedTask) { t.Order.Dependents = names }
}

// stopWithin stops the node's tasks in the background, with a limit on their order.
func (n *pacedNode) stopWithin(t *testing.T, limit time.Duration) {
	n.events = nil
	n.w.KeepOrder(time.Now().Add(limit))
	go func() { _ = n.w.Stop(t.Context()) }()
}

func TestNodeStopsDependentsFirst(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		n := newPacedNode(t, worker.Config{})
		n.add("db", pace{}, dependents("api", "web"))
		n.add("api", pace{stop: 10 * time.Second}, dependents("web"))
		n.add("web", pace{stop: 10 * time.Second})

		n.stopWithin(t, time.Minute)
		n.expect(t, "signal web")
		synctest.Sleep(15 * time.Second)
		n.expect(t, "signal web", "signal api")
		synctest.Sleep(10 * time.Second)
		n.expect(t, "signal web", "signal api", "signal db")
	})
}

func TestStopOrderEndsAtItsDeadline(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		n := newPacedNode(t, worker.Config{})
		n.add("db", pace{}, dependents("web"))
		n.add("web", pace{stop: time.Hour})

		n.stopWithin(t, 2500*time.Millisecond)
		synctest.Sleep(2499 * time.Millisecond)
		n.expect(t, "signal web")
		synctest.Sleep(time.Millisecond)
		n.expect(t, "signal web", "signal db")
	})
}

func TestNodeWaitsForDependentsElsewhere(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		var hasEnded atomic.Bool
		n := newPacedNode(t, worker.Config{StopsElsewhere: func([]string) bool { return !hasEnded.Load() }})
		n.add("db", pace{}, dependents("web"))

		n.stopWithin(t, time.Minute)
		synctest.Sleep(30 * time.Second)
		n.expect(t)

		hasEnded.Store(true)
		synctest.Sleep(time.Second)
		n.expect(t, "signal db")
	})
}

// An update of a dependency does not wait for a dependent, which goes on running.
func TestOneTaskStopsAtOnce(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		n := newPacedNode(t, worker.Config{})
		db := n.add("db", pace{}, dependents("web"))
		n.add("web", pace{})

		n.put(desired(n.tasks[db], swarm.TaskStateShutdown))
		n.expect(t, "start db", "start web", "signal db")
	})
}

func TestNodeAloneStartsDependenciesFirst(t *testing.T) {
	isGlobal := func(t *state.AssignedTask) { t.Task.Slot = 0 }
	for _, c := range []struct {
		name      string
		condition string
		health    time.Duration
		dbWaits   bool // for a leader
		want      time.Duration
	}{
		{name: "healthy", condition: state.ConditionHealthy, health: time.Minute, want: time.Minute},
		{name: "started", condition: state.ConditionStarted, health: time.Minute},
		{name: "never healthy", condition: state.ConditionHealthy, health: time.Hour, want: state.OrderWait},
		{name: "absent and required", condition: state.ConditionHealthy, dbWaits: true, want: state.OrderWait},
		{name: "absent", condition: state.ConditionStarted, dbWaits: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				cfg := worker.Config{Leaderless: &worker.Leaderless{
					Assignments:    func() state.Assignments { return state.Assignments{} },
					UnnamedVolumes: func(context.Context, string) ([]string, error) { return nil, nil },
				}}
				n := newPacedNode(t, cfg)
				n.rebooted.Store(true)
				web := n.add("web", pace{}, isGlobal, func(t *state.AssignedTask) {
					t.Order.Needs = []state.Condition{{Service: "db", Is: c.condition}}
				})
				n.add("db", pace{health: c.health}, func(t *state.AssignedTask) {
					if !c.dbWaits {
						isGlobal(t)
					}
				})

				n.rebooted.Store(false)
				n.w.ContinueAlone()
				if c.want > 0 {
					synctest.Sleep(c.want - time.Second)
					if n.engine.Running(web) {
						t.Fatalf("web runs before %s", c.want)
					}
				}

				synctest.Sleep(3 * time.Second)
				if !n.engine.Running(web) {
					t.Errorf("web does not run after %s: %q", c.want, n.w.Waiting())
				}
			})
		})
	}
}
