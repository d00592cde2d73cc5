package sched

import (
	"maps"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// orphanAfter is how long a node may be down before its tasks are given up.
const orphanAfter = 24 * time.Hour

// nodeInfo is a node with the resources that its tasks use. The node is nil if it was removed and still has tasks.
type nodeInfo struct {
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

	failures map[revisionKey][]time.Time // oldest first
}

type revisionKey struct {
	service string
	version uint64
}

// node returns the entry of a node, and creates it if necessary.
func (b *board) node(id string) *nodeInfo {
	n := b.nodes[id]
	if n == nil {
		n = &nodeInfo{
			id: id, tasks: map[string]*taskInfo{}, by: map[string]int{},
			ports: map[portKey]int{}, failures: map[revisionKey][]time.Time{},
		}
		b.nodes[id] = n
	}
	return n
}

func (b *board) setNode(id string, n *state.Node) {
	i := b.node(id)
	old := i.node
	i.node = n
	b.nodeChanged(id, old, i)
	b.sourcesChanged(old, n)
	b.data.SetNode(id, n)
	i.hold = time.Time{}
	delete(b.held, id)
	delete(b.badDisks, id)
	if n != nil {
		if badDisk(n) {
			b.badDisks[id] = struct{}{}
		}
		i.generic.offer(n.Description.Resources.GenericResources)
		i.hold = holdEnd(n.Downs)
		if i.hold.After(b.now.Add(maxHold)) {
			i.hold = time.Time{} // the clock has gone back since
		} else if i.hold.After(b.now) {
			b.held[id] = i.hold
		}
	}
	b.capacity = true
	if len(b.withoutSubnet) > 0 {
		b.freed = true // the host's own prefixes may have changed
	}
	if old != nil && b.mesh != nil {
		b.mesh.release(old.Mesh.Addr, id)
	}
	delete(b.withoutMeshAddr, id)
	delete(b.orphanAt, id)
	delete(b.removedNodes, id)
	if n == nil {
		if len(i.tasks) == 0 {
			delete(b.nodes, id)
			return
		}
		b.removedNodes[id] = struct{}{}
	} else {
		if b.mesh != nil {
			b.mesh.occupy(n.Mesh.Addr, id, n.CreatedAt)
		}
		if !n.Mesh.Addr.IsValid() {
			b.withoutMeshAddr[id] = struct{}{}
		}
		if down(n) && !n.Down.IsZero() {
			b.orphanAt[id] = n.Down.Add(orphanAfter)
		}
	}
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

// lost reports whether the state of a task can no longer be known, because its node is down or removed. A former holder
// whose disk fails cannot finish stopping its tasks either; they are fenced.
func (b *board) lost(t *state.Task) bool {
	if t.NodeID == "" {
		return false
	}
	n := b.nodes[t.NodeID]
	if n == nil || n.node == nil || down(n.node) {
		return true
	}
	if n.node.Disk.Err == "" || live(t) {
		return false
	}
	left, _ := b.sets.of(t, func(s *state.VolumeSet) bool { return s.FormerOn(t.NodeID) != nil })
	return left != nil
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

// endedAt returns when the leader learned that a task had ended, or, if that is unknown, when it ended according to its
// node.
func endedAt(t *state.Task) time.Time {
	if !t.AppliedAt.IsZero() {
		return t.AppliedAt
	}
	return t.Status.Timestamp
}
