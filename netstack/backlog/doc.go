// Package backlog lets another goroutine write packets of a gVisor stack, so that their sender can go on meanwhile.
//
// gVisor's own queueing discipline (qdisc/fifo) does that for all packets, and waking a processor takes longer than
// writing a small one. While a Queue is not Busy, the caller can write small packets itself and keep them in order.
//
// A Queue has a goroutine while it has packets; Wait waits for that.
package backlog
