package sleep

import (
	"slices"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// newWakingWorld returns a stack that has just been woken, in which web runs and db starts.
func newWakingWorld(t *testing.T, listed ...state.ListedService) *world {
	w := newWorld(t)
	w.deploy(state.PhaseEnded, listed...)
	w.fallAsleep()
	w.usage.Causes["web"] = "a request"
	w.want(0, "waking waking")

	w.start("db", swarm.TaskStateStarting, 0)
	w.start("web", swarm.TaskStateRunning, 0)
	return w
}

func (w *world) wantCallers(service string, want ...string) {
	w.t.Helper()
	if got := w.store.View().Service(service).Sleep.Callers; !slices.Equal(got, want) {
		w.t.Errorf("the callers of %s are %q, want %q", service, got, want)
	}
}

func TestClientsEnterOnceAllNodesHoldCalls(t *testing.T) {
	w := newWakingWorld(t)
	w.usage.Applied = w.store.View().Index()
	w.want(0, "waking waking")
	w.wantCallers("db", "web")
	w.wantCallers("web")

	w.want(0, "waking waking") // a node would still refuse the connections of web
	if !w.next.Equal(w.now.Add(closingPoll)) {
		t.Errorf("the next check is at %v", w.next)
	}

	w.usage.Applied = w.store.View().Index()
	w.want(0, "waking awake")
	w.wantCallers("db", "web")

	w.start("db", swarm.TaskStateRunning, 0)
	w.want(0, "awake awake")
	w.wantCallers("db")
}

func TestStartingServicesDoNotWaitForEachOther(t *testing.T) {
	w := newWakingWorld(t)
	w.start("web", swarm.TaskStateStarting, 0)
	w.want(0, "waking waking")
	w.wantCallers("db")
	w.wantCallers("web")
}

func TestServiceDoesNotWaitForItsDependent(t *testing.T) {
	w := newWakingWorld(t, state.ListedService{Name: "db", After: []state.Condition{{Service: "web"}}})
	w.want(0, "waking awake")
	w.wantCallers("db")
}

func TestSilentNodeDelaysClientsOnlyUntilTheStackRuns(t *testing.T) {
	w := newWakingWorld(t)
	w.usage.Applied = 0
	w.want(0, "waking waking")

	w.start("db", swarm.TaskStateRunning, 0)
	w.want(0, "awake awake")
}

func TestClientsWaitForTheWholeStackBesideOldNodes(t *testing.T) {
	w := newWakingWorld(t)
	c := w.store.View().Cluster().Clone()
	c.Level = state.Oldest
	w.put(c)

	w.want(0, "waking waking")
	w.want(0, "waking waking")
	w.wantCallers("db")

	w.start("db", swarm.TaskStateRunning, 0)
	w.want(0, "awake awake")
}
