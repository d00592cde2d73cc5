// Package handover passes messages and open sockets between the processes of one node.
//
// A Conn is one end of a socket pair. The parent (agent/node/parent) has one to each of its agents, and during an
// upgrade the old agent has one to the new one. Nothing listens: only a process that was given an end can take part.
//
// Sockets are an agent's listeners. The old agent keeps them open while it stops serving them, and the new one takes
// them instead of opening its own. Clients wait in the kernel's queue meanwhile, and none is refused.
//
// The package does not know what the messages mean, and starts no goroutine. The two ends may be different versions of
// the program, so the format of a message never changes.
package handover
