// Package discovery lets nodes find managers that have come back with new addresses.
//
// All managers may have new addresses at once, and then no node knows where to open its session. What still works is
// the mesh: it follows a node to a new address with the first packet that is encrypted with a known key, and so also
// authenticates it. Two protocols use that, each with a port of its own at the nodes' mesh addresses:
//
//   - The leader announces the managers' addresses to nodes without a session (Announcer, announce.go), which listen
//     for that (Listener, listen.go). It adds its term, so that nodes leave a stalled predecessor, and their answers
//     show that they are alive.
//   - If most managers have moved, they do not find each other, and there is no leader. But they reach nodes with
//     unchanged addresses. So a manager without a leader sends them its address, and asks for those of other managers
//     (Gossip, gossip.go).
//
// The addresses are only candidates: the certificate of the control port there decides. This package opens no
// sessions; agent/manager/dispatch does, with the addresses from here.
package discovery
