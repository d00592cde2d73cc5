package worker_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// answering returns a node whose tasks listen on ports 80 and 81, and a function that sets the failure of the probes
// for ROUTE:PORT. Until then they hang.
func answering(t *testing.T) (*node, func(at, failure string)) {
	n, listen := listening(t)
	listen("0.0.0.0:80", "0.0.0.0:81")
	var mu sync.Mutex
	failures, changed := map[string]string{}, make(chan struct{})
	n.probe = func(ctx context.Context, _ state.AssignedTask, site sitespec.Site) string {
		for ctx.Err() == nil {
			mu.Lock()
			failure, answers := failures[fmt.Sprint(site.Route(), ":", site.Port)]
			next := changed
			mu.Unlock()
			if answers {
				return failure
			}
			select {
			case <-next:
			case <-ctx.Done():
			}
		}
		return state.NoResponse
	}
	n.start()
	return n, func(at, failure string) {
		mu.Lock()
		defer mu.Unlock()
		failures[at] = failure
		close(changed)
		changed = make(chan struct{})
	}
}

func probed(sites string, routes ...string) state.AssignedTask {
	at := withSite(sites, &state.Readiness{Probe: routes})
	at.ServiceLabels[state.LabelProbe] = "true"
	return at
}

func result(route string, port uint16, failure string) state.ProbeResult {
	return state.ProbeResult{Route: route, Port: port, Failure: failure}
}

func (n *node) awaitResults(id string, want ...state.ProbeResult) {
	n.t.Helper()
	n.poll(func() string {
		st := n.w.Statuses()[id]
		if got := state.ObservedOf(st).Probes; st.State != swarm.TaskStateRunning || !slices.Equal(got, want) {
			return fmt.Sprintf("it is %s, and has the results %v", st.State, got)
		}
		return ""
	})
}

func TestProbes(t *testing.T) {
	const silent = "starting does not answer GET a.test/ on port 80: no response yet"
	t.Run("it waits for the routes of its readiness, and reports all", func(t *testing.T) {
		t.Parallel()
		n, answer := answering(t)
		at := probed("a.test:80 b.test:80", "a.test")
		answer("b.test:80", "503")
		n.assign(at)
		n.wait(at.Task.ID, silent)
		answer("a.test:80", "500")
		n.wait(at.Task.ID, "starting "+result("a.test", 80, "500").Message().String())
		starting := state.Task{Readiness: at.Task.Readiness}
		starting.Status, _ = state.UnpackReasons(n.w.Statuses()[at.Task.ID])
		if !starting.AnswersOnly500() {
			t.Errorf("the leader cannot see the status 500 in %+v", starting.Status)
		}
		answer("a.test:80", "")
		n.awaitResults(at.Task.ID, result("a.test", 80, ""), result("b.test", 80, "503"))
		answer("a.test:80", "500") // it is not asked again
		answer("b.test:80", "")
		n.awaitResults(at.Task.ID, result("a.test", 80, ""), result("b.test", 80, ""))
	})
	t.Run("a task that ends during a probe has never run", func(t *testing.T) {
		t.Parallel()
		n, _ := answering(t)
		at := probed("a.test:80", "a.test")
		n.assign(at)
		n.wait(at.Task.ID, silent)
		n.engine.Exit(at.Task.ID, 0)
		n.wait(at.Task.ID, "complete finished")
		if all := strings.Join(n.reported(at.Task.ID), "\n"); strings.Contains(all, "running") {
			t.Error(all)
		}
	})
	t.Run("the leader ends the wait", func(t *testing.T) {
		t.Parallel()
		n, _ := answering(t)
		at := probed("a.test:80", "a.test")
		n.assign(at)
		n.wait(at.Task.ID, silent)
		at.Task.Readiness = &state.Readiness{}
		n.assign(at)
		n.awaitResults(at.Task.ID)
	})
	t.Run("the label ends the wait", func(t *testing.T) {
		t.Parallel()
		n, _ := answering(t)
		at := probed("a.test:80", "a.test")
		n.assign(at)
		n.wait(at.Task.ID, silent)
		at.ServiceLabels = map[string]string{state.LabelWeb: "a.test:80", state.LabelProbe: "false"}
		n.assign(at)
		n.awaitResults(at.Task.ID)
	})
	t.Run("a health check replaces the request, even if the engine is away at first", func(t *testing.T) {
		t.Parallel()
		n, _ := answering(t)
		var calls atomic.Int32
		n.checked = func(context.Context, string) (bool, error) {
			if calls.Add(1) == 1 {
				return false, errors.New("away")
			}
			return true, nil
		}
		n.start()
		at := probed("a.test:80", "a.test")
		n.assign(at)
		n.awaitResults(at.Task.ID, result("a.test", 80, ""))
	})
	t.Run("a running task is probed on its site's new port", func(t *testing.T) {
		t.Parallel()
		n, answer := answering(t)
		at := probed("a.test:80")
		answer("a.test:80", "")
		answer("a.test:81", "500")
		n.assign(at)
		n.awaitResults(at.Task.ID, result("a.test", 80, ""))
		at.ServiceLabels, at.FormerPorts = probed("a.test:81").ServiceLabels, state.FormerPorts{"a.test": 80}
		n.assign(at)
		n.awaitResults(at.Task.ID, result("a.test", 80, ""), result("a.test", 81, "500"))
		n.awaitListens(at.Task.ID, 80, 81)
	})
}
