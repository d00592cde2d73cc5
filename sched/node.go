package sched

import (
	"maps"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// nodeInfo is a node with the resources that its tasks use. The node is nil if it was removed and still has tasks.
type nodeInfo struct {
	// missed is when a task that waits for one on this node last found the node without a session.
	missed time.Time

	id      string
	node    *state.Node
	tasks   map[string]*taskInfo
	active  int            // tasks whose desired state is running
	by      map[string]int // the number of them by service ID
	cpu     int64          // reserved by tasks that have not ended
	memory  int64
	generic genericStock    // the node's generic resources, and what is used of them
	ports   map[portKey]int // host-mode ports in use
	hold    time.Time       // until when it gets no new tasks
	drain   *drainInfo      // the last result of drainOf

	failures map[revisionKey][]time.Time // oldest first
}

type revisionKey struct {
	service string
	version uint64
}

func down(n *state.Node) bool { return n.Status.State == swarm.NodeStateDown }

// disconnected reports whether the node's container engine does not respond.
func disconnected(n *state.Node) bool { return n.Status.State == swarm.NodeStateDisconnected }

func drained(n *state.Node) bool {
	return n.Spec.Availability == swarm.NodeAvailabilityDrain || n.Leaving
}

// active reports whether a node's availability lets it get new tasks.
func active(n *state.Node) bool {
	return n.Spec.Availability == swarm.NodeAvailabilityActive || n.Spec.Availability == ""
}

func (n *nodeInfo) add(t *taskInfo) {
	n.tasks[t.ID] = t
	n.count(t, 1)
	n.note(t.Task)
}

// note records a failed task. A task that was moved because its node had changed did not fail.
func (n *nodeInfo) note(t *state.Task) {
	if s := t.Status.State; !t.Evicted && (s == swarm.TaskStateFailed || s == swarm.TaskStateRejected) {
		n.failed(revisionKey{t.ServiceID, t.SpecVersion}, endedAt(t))
	}
}

func (n *nodeInfo) remove(t *taskInfo) {
	delete(n.tasks, t.ID)
	n.count(t, -1)
}

// count adds a task to the node's counters (by is 1), or subtracts it (by is -1).
func (n *nodeInfo) count(t *taskInfo, by int) {
	if preassigned(t.Task) {
		return
	}
	if live(t.Task) && !t.Hook {
		n.active += by
		n.by[t.ServiceID] += by
		if n.by[t.ServiceID] == 0 {
			delete(n.by, t.ServiceID)
		}
	}
	if !state.Terminal(t.Status.State) {
		n.use(t, by)
	}
}

// use counts the resources and host-mode ports of a task.
func (n *nodeInfo) use(t *taskInfo, by int) {
	reservesGeneric := t.rev != nil && len(t.rev.generic) > 0
	if reservesGeneric || len(t.GenericResources) > 0 {
		n.generic.use(t.Task, t.rev, by)
	}
	if t.rev == nil {
		return
	}
	n.cpu += int64(by) * t.rev.cpu
	n.memory += int64(by) * t.rev.memory
	for _, p := range t.rev.hostPorts {
		n.ports[p] += by
	}
	for i, port := range t.HostPorts {
		n.ports[portKey{t.rev.openPorts[i], port}] += by
	}
}

// reserve adds tasks of a revision to a node's reservations, or subtracts them.
func (n *nodeInfo) reserve(r *revisionInfo, by int) {
	n.by[r.ServiceID] += by
	if n.by[r.ServiceID] == 0 {
		delete(n.by, r.ServiceID)
	}
	n.active += by
	n.cpu += int64(by) * r.cpu
	n.memory += int64(by) * r.memory
	n.generic.use(&state.Task{}, r, by)
	for _, p := range r.hostPorts {
		n.ports[p] += by
	}
}

// failed records a failure. The same one may be recorded again.
func (n *nodeInfo) failed(k revisionKey, at time.Time) {
	list := n.failures[k]
	i, known := slices.BinarySearchFunc(list, at, time.Time.Compare)
	if known {
		return
	}
	if len(list) == 0 { // deletes revisions without recent failures
		maps.DeleteFunc(n.failures,
			func(_ revisionKey, l []time.Time) bool { return at.Sub(l[len(l)-1]) > failureWindow })
	}
	list = slices.Insert(list, i, at)
	n.failures[k] = list[max(0, len(list)-maxFailures*2):]
}

// recentFailures counts failures, and deletes those that are too old.
func (n *nodeInfo) recentFailures(k revisionKey, now time.Time) int {
	list := n.failures[k]
	for len(list) > 0 && now.Sub(list[0]) > failureWindow {
		list = list[1:]
	}
	if len(list) == 0 {
		delete(n.failures, k)
	} else {
		n.failures[k] = list
	}
	return len(list)
}

func nodeName(n *nodeInfo) string {
	if n.node != nil && n.node.Description.Hostname != "" {
		return n.node.Description.Hostname
	}
	return n.id
}

// A node on which maxFailures tasks of a revision have failed within failureWindow is chosen last.
const (
	maxFailures   = 5
	failureWindow = 5 * time.Minute
)
