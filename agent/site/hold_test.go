package site

import (
	"net/http"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

// held sends a request, and returns when it waits for a task.
func (n *node) held(t *testing.T) <-chan string {
	t.Helper()
	answer := make(chan string, 1)
	go func() { answer <- n.do("POST", "https://a.test/", strings.NewReader("body")) }()
	pool := n.routes.Load().find("a.test", "/").pool
	polltest.Within(t, patience, "the request is held", func() bool { return pool.held.Load() > 0 })
	return answer
}

func TestRequestsWaitForASuccessor(t *testing.T) {
	t.Parallel()
	replacing := func(t *testing.T) *node {
		t.Parallel()
		n := newNode(t)
		n.sites("s", "a.test:80")
		n.task("s", "old", says("old"))
		return n
	}
	t.Run("across a gap without tasks, and a new port", func(t *testing.T) {
		n := replacing(t)
		n.set("old", state.EndpointDraining)
		answer := n.held(t)
		n.set("old", "")
		n.sites("s", "a.test:81")
		n.task("s", "new", says("new"))
		if got := <-answer; got != "200 new / body" {
			t.Error(got)
		}
	})
	t.Run("not if none comes", func(t *testing.T) {
		n := replacing(t)
		n.set("old", state.EndpointDraining)
		answer := n.held(t)
		n.set("old", "")
		if got := <-answer; !strings.HasPrefix(got, "503") {
			t.Error(got)
		}
	})
	t.Run("not too many", func(t *testing.T) {
		n := replacing(t)
		n.set("old", state.EndpointDraining)
		n.routes.Load().find("a.test", "/").pool.held.Store(maxHeld)
		if got := n.do("GET", "https://a.test/", nil); !strings.HasPrefix(got, "503") {
			t.Error(got)
		}
	})
	t.Run("not after a crash", func(t *testing.T) {
		n := replacing(t)
		n.task("s", "new", nil)
		n.set("new", state.EndpointUp)
		n.set("old", "")
		if got := n.do("GET", "https://a.test/", nil); !strings.HasPrefix(got, "503") {
			t.Error(got)
		}
	})
}

// The stop of a stack looks like that of an update. But its clients wait at the gate, until the start has an outcome.
func TestHoldEndsWithAFailedStart(t *testing.T) {
	t.Parallel()
	const asleep, waking, closing = state.SleepAsleep, state.SleepWaking, state.SleepClosing

	for name, c := range map[string]struct {
		phases []state.SleepPhase // while no task serves
		holds  bool
	}{
		"after sleep":               {[]state.SleepPhase{asleep, waking, ""}, false},
		"after stack start":         {[]state.SleepPhase{waking, ""}, false},
		"the node has missed it":    {[]state.SleepPhase{asleep, ""}, false},
		"not during the start":      {[]state.SleepPhase{asleep, waking}, true},
		"not if it has never slept": {[]state.SleepPhase{closing, ""}, true},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			n.sites("s", "a.test:80")
			n.task("s", "new", nil)
			n.set("new", state.EndpointUp)
			n.task("s", "old", nil)
			n.set("old", state.EndpointDraining)
			n.set("old", "")

			for _, phase := range c.phases {
				n.enter("s", phase)
			}
			n.set("new", "") // it crashes again

			if holds := n.routes.Load().find("a.test", "/").pool.serving.Load().replacing; holds != c.holds {
				t.Errorf("requests are held: %t, want %t", holds, c.holds)
			}
		})
	}
}

// A node may learn of the end of a start together with the update that follows it.
func TestUpdateRightAfterAStartHoldsRequests(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.sites("s", "a.test:80")
	n.enter("s", state.SleepWaking)
	n.task("s", "old", says("old"))

	old := n.a.Endpoints["old"]
	old.State = state.EndpointDraining
	n.a.Endpoints["old"] = old
	n.enter("s", "")

	answer := n.held(t)
	n.task("s", "new", says("new"))
	if got := <-answer; got != "200 new / body" {
		t.Error(got)
	}
}

// enter assigns a phase of sleep to a service.
func (n *node) enter(service string, phase state.SleepPhase) {
	s := n.a.Services[service]
	s.Sleep = &state.AssignedSleep{Phase: phase}
	n.a.Services[service] = s
	n.Assign(n.a)
}

// A route on standby gets no requests until the other service gives it up, whose requests are still answered.
func TestRouteChangesItsService(t *testing.T) {
	n := newNode(t)
	arrived, proceed := make(chan struct{}), make(chan struct{})
	n.sites("b", "a.test:80")
	n.task("b", "old", func(w http.ResponseWriter, r *http.Request) {
		close(arrived)
		<-proceed
		says("old")(w, r)
	})
	n.sites("a", "a.test:80,standby")
	n.task("a", "new", says("new"))
	answer := make(chan string)
	go func() { answer <- n.do("POST", "https://a.test/", strings.NewReader("slow")) }()
	<-arrived
	n.sites("b", "a.test:80,standby")
	n.sites("a", "a.test:80")
	if got := n.do("POST", "https://a.test/", strings.NewReader("next")); got != "200 new / next" {
		t.Error(got)
	}
	for _, task := range n.routes.Load().tasks {
		if task.id == "old" && !task.gone.Load() {
			close(proceed)
		}
	}
	if got := <-answer; got != "200 old / slow" {
		t.Error(got)
	}
}
