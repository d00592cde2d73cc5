package sched

import (
	"maps"
	"time"

	"github.com/meshswarm/meshswarm/internal/keyheap"
	"github.com/meshswarm/meshswarm/state"
)

// The board adds to the queues as objects change. One part works through each queue.

// enforcerQueue has the nodes whose tasks may have to end.
type enforcerQueue struct {
	changedNodes map[string]*state.Node // as they were when their tasks were last checked; nil if unknown
	removedNodes set                    // nodes that do not exist, and have tasks that have not ended
	orphanAt     map[string]time.Time   // when the tasks of nodes that are down are given up
}

// allocatorQueue has the objects that wait for addresses.
type allocatorQueue struct {
	networks set  // without a subnet
	nodes    set  // without a mesh address
	tasks    set  // without addresses
	newTasks set  // those of the tasks that were not tried yet
	retryAll bool // an address, a port or a subnet may have become free
}

// orchestratorQueue has the services to reconcile.
type orchestratorQueue struct {
	services set
	timers   *keyheap.Heap[placeKey, time.Time] // places (or, with no place, services) to check later
}

// schedulerQueue has the tasks that wait for a node.
type schedulerQueue struct {
	tasks    taskList
	newTasks []*taskInfo // those of the tasks that were not tried yet
	retryAll bool        // a node may accept more tasks than before
}

// reaperQueue has what may no longer be needed.
type reaperQueue struct {
	tasks    set                   // that have ended, and are to be removed
	places   map[placeKey]struct{} // with more history than before
	services set                   // that may have leftovers
	networks set                   // pending deletion
}

// touch marks a service to be reconciled. It does nothing during a pass, because the parts finish the work that their
// own drafts cause.
func (b *board) touch(service string) {
	if !b.drafting {
		b.toReconcile.services[service] = struct{}{}
	}
}

// touchPlace marks a place of a service to be checked. During a pass, the place is only assessed again, and the service
// is not queued.
func (b *board) touchPlace(service string, p state.Place) {
	b.service(service).touch(p)
	b.touch(service)
}

// touchNode marks the services that a change of a node affects: global ones, and those that are rebalanced
// automatically.
func (b *board) touchNode(id string) {
	for s := range b.global {
		b.touchPlace(s, state.Place{NodeID: id})
	}
	for s := range b.autoRebalanced {
		b.touch(s)
	}
}

// wakeAt makes sure that a service is reconciled at that time or earlier.
func (b *board) wakeAt(service string, at time.Time) {
	b.toReconcile.timers.Lower(placeKey{service: service}, at)
}

// wakePlace makes sure that a place of a service is checked at that time or earlier.
func (b *board) wakePlace(service string, p state.Place, at time.Time) {
	b.toReconcile.timers.Lower(placeKey{service, p}, at)
}

// awake marks the services and places that are due.
func (b *board) awake() {
	for _, k := range b.toReconcile.timers.Take(b.now) {
		s := b.services[k.service]
		if s == nil {
			continue
		}
		b.toReconcile.services[k.service] = struct{}{}
		if k.place != (state.Place{}) {
			s.touch(k.place)
		}
	}
}

// nodeChanged marks what a change of a node affects. i is the node's current version.
func (b *board) nodeChanged(id string, old *state.Node, i *nodeInfo) {
	n := i.node
	known := old != nil && n != nil
	if known && sameAvailability(old, n) && sameOffer(old, n) {
		return
	}
	b.touchNode(id)
	for _, t := range i.tasks {
		b.touchPlace(t.ServiceID, t.Place())
	}
	if _, waits := b.toEnforce.changedNodes[id]; !waits && n != nil {
		b.toEnforce.changedNodes[id] = old
	}
}

func sameAvailability(a, b *state.Node) bool {
	return a.Status.State == b.Status.State && a.Spec.Availability == b.Spec.Availability && a.Leaving == b.Leaving
}

// sourcesChanged marks the services whose placement depends on the bind mount sources that a changed node reports.
// Either version may be nil. For a global service, one node's report can affect all other nodes.
func (b *board) sourcesChanged(old, n *state.Node) {
	hasAnswers := func(n *state.Node) bool { return n != nil && len(n.BindSources) > 0 }
	if !hasAnswers(old) && !hasAnswers(n) {
		return
	}
	known := old != nil && n != nil
	if known && maps.Equal(old.BindSources, n.BindSources) && sameOffer(old, n) {
		return
	}
	for id := range b.global {
		if s := b.services[id]; s.revision() != nil && len(s.revision().bindRule.needed) > 0 {
			s.all = true
			b.touch(id)
		}
	}
	for id := range b.autoRebalanced {
		b.touch(id)
	}
}

// endHolds releases the nodes whose hold-down for flapping has ended. Pending tasks are tried again, and global
// services are reconciled on those nodes.
func (b *board) endHolds() {
	for id, end := range b.held {
		if end.After(b.now) {
			continue
		}
		delete(b.held, id)
		b.toPlace.retryAll = true
		b.touchNode(id)
	}
}
