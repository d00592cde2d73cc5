// Package mesh moves IP packets between nodes, encrypted: WireGuard (package device) in this process, over UDP.
//
// A Mesh reads packets from its Device, finds the peer whose allowed IPs contain the destination, encrypts and sends.
// It writes what arrives from a peer to the Device, but only if the source is among that peer's allowed IPs, so that no
// node can send in another's name. The Device is the mesh port of package netstack; any tun.Device works whose MTU
// does not change.
//
// The parts beside WireGuard itself:
//
//   - bind.go, socket.go: the conn.Bind. It listens on exactly the configured address, so that several nodes can share
//     a host and a port number, moves many datagrams per system call (recvmmsg, sendmmsg, UDP GSO and GRO), and limits
//     its memory. Offloads that the kernel or the network card refuses are left out (offload.go).
//   - peer_filter.go, peer_liveness.go: which peers are up. Packets for a lost peer are dropped, so that they take
//     neither memory nor time from the others.
//   - paths.go, way.go: the ways to a peer, UDP addresses and relays (package relay). The device knows a peer by its
//     key alone. The nodes try the ways (path_search.go) with messages in their session (path_message.go), and take
//     the best (path_choice.go). own_addrs.go has this node's addresses and its kind of NAT.
//   - key_rotation.go: gives a node a new key without losing a packet. Its peers learn the next key before the node
//     uses it.
//   - path_mtu.go: how large a packet to a peer may be.
//
// What runs, from Run's start to its end: package device's goroutines (a reader of the Device, a receiver per socket,
// workers per processor), and one that notices peers that are down or do not respond (monitor.go), but none per peer.
// All methods may be called at any time from any goroutine; Run applies peers that were set before it.
//
// The package does not decide who the peers are, does not route between networks, and has no notion of tasks. Private
// keys never appear in a log.
// Package meshtest has an in-memory network.
package mesh
