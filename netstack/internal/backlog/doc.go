// Package backlog lets another goroutine write packets of a gVisor stack, so that their sender can go on meanwhile.
//
// gVisor's own queueing discipline (qdisc/fifo) does that for all packets, and waking a processor takes longer than
// writing a small one. A Queue tells whether it is empty, so its user can write small packets directly without
// reordering.
//
// A Queue has a goroutine while it has packets; Wait waits for that.
package backlog
