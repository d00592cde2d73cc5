// Package dataplane tests whole data planes with faults in the network: package netstack behind package mesh, as on a
// node, and tasks with their own TCP/IP stacks. Between the nodes is a network that loses, duplicates, delays, damages
// and interrupts packets (mesh/meshtest). Everything is in memory, except that clients of published ports and the
// server outside use this host's loopback.
//
// Whatever happens, the bytes of a connection arrive unchanged and in order, or it ends with an error. Nothing is
// readable on the wire, and nothing remains of the connections when they have ended. A test that fails prints the last
// packets. The tests run side by side, each in its own world of nodes.
package dataplane
