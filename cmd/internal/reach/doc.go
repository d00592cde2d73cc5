// Package reach connects from the user's computer to the TCP ports that a swarm needs, and explains each port that is
// closed. `node add` and `doctor` use it, because a node cannot see the firewalls in front of itself.
//
// It sends nothing to UDP ports. WireGuard does not answer strangers, so an open port and a filtered one look the same.
// Only the nodes can test that port, and `doctor network` shows their result.
//
// Start with swarm.go, which says which ports a node needs. The attempts run concurrently.
package reach
