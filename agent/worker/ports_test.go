package worker_test

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/portrange/portrangetest"
	"github.com/meshswarm/meshswarm/state/reason"
)

// listening returns a node, and a function that sets where its tasks listen.
func listening(t *testing.T) (*node, func(addrs ...string)) {
	var all atomic.Pointer[[]netip.AddrPort]
	listen := func(addrs ...string) {
		var list []netip.AddrPort
		for _, a := range addrs {
			list = append(list, netip.MustParseAddrPort(a))
		}
		all.Store(&list)
	}
	listen()
	n := newNode(t)
	n.listeners = func(context.Context, string) ([]netip.AddrPort, error) { return *all.Load(), nil }
	n.start()
	return n, listen
}

func withSite(sites string, r *state.Readiness) state.AssignedTask {
	at := networked("run")
	at.ServiceLabels, at.Task.Readiness = map[string]string{state.LabelWeb: sites}, r
	return at
}

func (n *node) awaitListens(id string, want ...uint16) {
	n.t.Helper()
	n.poll(func() string {
		if st := n.w.Statuses()[id]; st.State != swarm.TaskStateRunning ||
			!slices.Equal(state.ObservedOf(st).Listens, want) {
			return "it is " + string(st.State) + ", or has not reported its ports"
		}
		return ""
	})
}

func TestReadiness(t *testing.T) {
	t.Run("it waits for the ports of sites, and says what it sees", func(t *testing.T) {
		t.Parallel()
		n, listen := listening(t)
		at := withSite("a.test:80 b.test:81 dead.test:82", &state.Readiness{Except: []uint16{82}})
		n.assign(at)
		n.wait(at.Task.ID, "starting does not listen on port 80, nor on any other")
		listen("0.0.0.0:8080", "[::]:8080", "127.0.0.1:9")
		n.wait(at.Task.ID, "starting does not listen on port 80, but on 127.0.0.1:9, 8080")
		listen("0.0.0.0:80", "127.0.0.1:81")
		n.wait(at.Task.ID, "starting does not listen on port 81, except on 127.0.0.1: make it listen on 0.0.0.0")
		listen("0.0.0.0:80", "10.0.1.2:81")
		n.awaitListens(at.Task.ID, 80, 81)
	})
	t.Run("a corrected site ends the wait", func(t *testing.T) {
		t.Parallel()
		n, listen := listening(t)
		listen("0.0.0.0:8080")
		at := withSite("a.test:80", &state.Readiness{})
		n.assign(at)
		n.wait(at.Task.ID, "starting does not listen on port 80, but on 8080")
		at.ServiceLabels = map[string]string{state.LabelWeb: "a.test:8080"}
		n.assign(at)
		n.awaitListens(at.Task.ID, 8080)
	})
	t.Run("the wait for a published port is bounded", func(t *testing.T) {
		t.Parallel()
		n, listen := listening(t)
		at := withSite("", &state.Readiness{Published: []uint16{80}})
		at.ServiceLabels[state.LabelUpdateTimeout] = "1s"
		at.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{PublishedPort: 8080, TargetPort: 80}}}
		n.assign(at)
		n.awaitListens(at.Task.ID)
		listen("0.0.0.0:80", "0.0.0.0:81")
		n.awaitListens(at.Task.ID, 80)
	})
	t.Run("a task that ends meanwhile has never run", func(t *testing.T) {
		t.Parallel()
		n, _ := listening(t)
		at := withSite("a.test:80", &state.Readiness{})
		n.assign(at)
		n.wait(at.Task.ID, "starting does not listen on port 80, nor on any other")
		n.engine.Exit(at.Task.ID, 0)
		n.wait(at.Task.ID, "complete finished")
		if all := strings.Join(n.reported(at.Task.ID), "\n"); strings.Contains(all, "running") {
			t.Error(all)
		}
	})
	t.Run("a start that succeeds clears the error of an earlier attempt", func(t *testing.T) {
		t.Parallel()
		n, _ := listening(t)
		at := withSite("a.test:80", &state.Readiness{})
		at.Task.DesiredState = swarm.TaskStateReady
		n.assign(at)
		n.wait(at.Task.ID, "ready prepared")
		n.engine.SetAway(true)
		at.Task.DesiredState = swarm.TaskStateRunning
		n.assign(at)
		n.poll(func() string {
			if n.w.Statuses()[at.Task.ID].Err == "" {
				return "it has no error"
			}
			return ""
		})
		n.engine.SetAway(false)
		n.poll(func() string {
			if st := n.w.Statuses()[at.Task.ID]; st.Err != "" || !strings.HasPrefix(st.Message, state.NotListening) {
				return st.Message + ": " + st.Err
			}
			return ""
		})
	})
	t.Run("other tasks do not wait", func(t *testing.T) {
		t.Parallel()
		n, _ := listening(t)
		at := withSite("a.test:80", nil)
		n.assign(at)
		n.awaitListens(at.Task.ID)
	})
}

// awaitReason waits until a task has a state and a message, and checks the message's code.
func (n *node) awaitReason(id, taskState, text string, want reason.Code) {
	n.t.Helper()
	n.wait(id, taskState+" "+text)
	if _, reasons := state.UnpackReasons(n.w.Statuses()[id]); reasons.Of(text).Code != want {
		n.t.Errorf("%q has the code %q, want %q", text, reasons.Of(text).Code, want)
	}
}

func TestStartingTaskSaysWhereItListens(t *testing.T) {
	t.Parallel()
	n, listen := listening(t)
	listen("127.0.0.1:3306")
	at := withSite("a.test:8000", &state.Readiness{})
	n.assign(at)
	n.awaitReason(at.Task.ID, "starting", "does not listen on port 8000, but on 127.0.0.1:3306", reason.NotServing)

	listen("0.0.0.0:8080")
	n.awaitReason(at.Task.ID, "starting", "does not listen on port 8000, but on 8080", reason.OtherPort)
}

func TestRunningTaskSaysWhereItListens(t *testing.T) {
	t.Parallel()
	n, listen := listening(t)
	at := withSite("a.test:8080", nil)
	n.assign(at)
	await := func(text string, code reason.Code) {
		t.Helper()
		n.awaitReason(at.Task.ID, "running", text, code)
	}
	await("does not listen on port 8080, nor on any other", reason.NotServing)
	listen("0.0.0.0:80")
	await("does not listen on port 8080, but on 80: check the site's port", reason.OtherPort)
	listen("127.0.0.1:8080")
	await("does not listen on port 8080, except on 127.0.0.1: make it listen on 0.0.0.0", reason.OtherPort)
	listen("0.0.0.0:80", "0.0.0.0:8080")
	n.awaitListens(at.Task.ID, 8080)
	if message := n.w.Statuses()[at.Task.ID].Message; message != "started" {
		t.Errorf("a task that serves its site says %q", message)
	}
}

func TestPublishedPortOnLoopback(t *testing.T) {
	t.Parallel()
	n, listen := listening(t)
	listen("127.0.0.1:5000")
	at := withSite("", nil)
	at.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{
		{PublishedPort: 443, TargetPort: 443}, {PublishedPort: 80, TargetPort: 5000},
	}}
	n.assign(at)
	n.awaitReason(at.Task.ID, "running",
		"does not listen on port 5000, except on 127.0.0.1: make it listen on 0.0.0.0", reason.OtherPort)

	listen("0.0.0.0:5000")
	n.wait(at.Task.ID, "running started")
}

// A status has room for 64 ports, and those of sites must be among them.
func TestLargeRangeIsNotWatched(t *testing.T) {
	t.Parallel()
	n, listen := listening(t)
	listen("0.0.0.0:21", "0.0.0.0:1500", "0.0.0.0:8080")
	at := withSite("a.test:8080", nil)
	passive := portrangetest.Ports("tcp", "ingress", 1000, 1999)
	at.EndpointSpec = &swarm.EndpointSpec{Ports: append(passive, swarm.PortConfig{PublishedPort: 21, TargetPort: 21})}
	n.assign(at)
	n.awaitListens(at.Task.ID, 21, 8080)
}

func TestStoppedTaskRecordsItsPorts(t *testing.T) {
	t.Parallel()
	for stopped, want := range map[bool][]uint16{true: {80, 5432}, false: nil} {
		n, listen := listening(t)
		listen("0.0.0.0:80", "0.0.0.0:5432", "[::]:5432", "127.0.0.1:9000", "0.0.0.0:40000")
		at := withSite("a.test:80", nil)
		n.assign(at)
		n.awaitListens(at.Task.ID, 80)

		at.Task.DesiredState, at.Task.Stopped = swarm.TaskStateShutdown, stopped
		n.assign(at)
		n.wait(at.Task.ID, "shutdown shutdown")
		if got := state.ObservedOf(n.w.Statuses()[at.Task.ID]).Listens; !slices.Equal(got, want) {
			t.Errorf("stopped with its stack: %v: the ports are %v, want %v", stopped, got, want)
		}
	}
}
