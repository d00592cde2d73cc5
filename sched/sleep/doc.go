// Package sleep decides when a stack sleeps and wakes up, and how long its clients wait after any start.
//
// A sleeping stack is a stopped one, so package sched ends and resumes its tasks in their order. This package only
// moves the services through the phases of state.Sleep:
//
//	awake ──idle──► closing ──no node has had a client──► asleep ──needed──► waking ──it serves──► awake
//	  ▲────a client────┘                                                        ▲──`stack start`, a deploy
//
// In each phase except awake, the nodes make new clients wait (netstack/gate). Closing exists because a client may
// arrive while the leader decides: the stack is stopped only when all nodes have closed their gates, and none has
// reported a use up to then.
//
// The nodes' memory is a cache of stacks. A client or a job wakes a stack only into memory that is free, and idle
// stacks begin closing early to free it: queue has the stacks that wait, room counts each node's memory, and
// footprint.go says what a stack needs and holds.
//
// stack.decide is a function of the store, the nodes' Usage and the time, so a new leader continues where the last one
// stopped, except that it does not know the order of the queue. Keeper calls it for the stacks in which something has
// changed or is due.
package sleep
