// Package mesh moves IP packets between nodes, encrypted: WireGuard (package device) in this process, over UDP.
//
// A Mesh reads packets from its Device, finds the peer whose allowed IPs contain the destination, encrypts and sends.
// It writes what arrives from a peer to the Device, but only if the source is among that peer's allowed IPs, so that no
// node can send in another's name. The Device is the mesh port of package netstack; any tun.Device works whose MTU does
// not change.
//
// The parts beside WireGuard itself:
//
//   - bind.go, socket.go: the conn.Bind. It listens on exactly the configured address, so that several nodes can share
//     a host and a port number, moves many datagrams per system call (recvmmsg, sendmmsg, UDP GSO and GRO), and limits
//     its memory. Offloads that the kernel or the network card refuses are left out (offload.go).
//   - peer_filter.go, peer_liveness.go: which peers are up, and when a silent one counts as down. Packets for a lost
//     peer are dropped, so that they take neither memory nor time from the others.
//   - key_rotation.go: gives a node a new key without losing a packet. Its peers learn the next key before the node
//     uses it.
//
// # Paths
//
// A peer can be reached on several paths: its UDP addresses, and relays (package relay).
// The device knows a peer only by its key, and leaves the choice to these files:
//
//	paths.go        holds a peer's paths, and sends on the active one. The first handshake to arrive selects the
//	                first path
//	path_search.go  decides which paths are probed, and when; path_message.go encodes the probes
//	path_choice.go  decides when traffic moves to another path, and whether the path needs keepalives
//	path.go         ranks paths, and defines when one is better than another
//	own_addrs.go    finds this node's addresses and its kind of NAT
//	path_mtu.go     finds how large a packet to a peer may be
//
// The leader distributes only one address for each node. Two nodes exchange their other addresses inside their
// WireGuard session, which a relay carries meanwhile. That is because NAT mappings change too often for raft, and paths
// must also be found without a leader. agent/rpc/relay.go decides who may use a relay. Users see the paths through
// agent/peer_probe.go and cmd/internal/node/paths.go.
//
// What runs, from Run's start to its end: package device's goroutines (a reader of the Device, a receiver per socket,
// workers per processor), and one that notices peers that are down or do not respond (monitor.go), but none per peer.
// All methods may be called at any time from any goroutine; Run applies peers that were set before it.
//
// The package does not decide who the peers are, does not route between networks, and has no notion of tasks. Private
// keys never appear in a log. Package meshtest has an in-memory network.
package mesh
