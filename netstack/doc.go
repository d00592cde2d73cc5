// Package netstack is the data plane of a node: links, fabric, gVisor stack, published ports and egress.
//
// A link connects one task to one network. It is a TUN device, or an AF_PACKET socket on a veth, which the task's
// sandbox has made. The fabric moves IP packets between three kinds of port: the links, the mesh (a tun.Device that
// package mesh reads and writes) and the gVisor stack. It makes sure that a task only uses its own addresses, isolates
// networks from each other, and translates the connections of tasks to VIPs. The proxy terminates connections in this
// node and continues them elsewhere, with the gVisor stack on one side: published ports, egress, the gateways and the
// node's own mesh address. The stack does not route.
//
// Packets are super-packets: up to 64 KiB with a virtio-net header in front, as the kernel passes them to a TUN with
// offloads. They are never split inside a node. The mesh port splits them into the buffers of the cipher, and merges
// what arrives before it is written to a link.
//
// A client of a published port is accepted on the host, and the proxy chooses a task. If the task is on another node, a
// stream through the mesh carries the connection there; UDP travels as datagrams instead. The stack then dials the task
// from the client's own address, or from a reserved one that stands in for it, and only after that is the client
// served. Sites and host-mode ports use a kernel socket in the task's namespace instead, if the task is on this node
// and allows it.
//
// Published ports reach tasks through the ingress network, which also carries the egress of tasks that have no other
// network. It is attached last and holds the default route, because a reply to the client's real address must leave on
// the link where the request arrived. Its tasks cannot reach each other.
//
// Files begin with their topic: fabric, link, flow, publish, kernel (sockets that bypass the stack), egress or stack.
//
// What runs: one goroutine per link reads it, and carries each packet to its destination, up to the write to another
// link or into the mesh. WireGuard's goroutines call Write of the mesh port, one per node. One goroutine expires flows,
// one checks the MTU of paths to other nodes. The stack has its own goroutines. All of them read the tables through one
// atomic pointer; SetTables replaces them as a whole.
//
// In an upgrade, the next process takes over while this one's stack keeps its connections (handover.go).
//
// Package packet parses and builds packets, and package dns is the service DNS. In package gate, clients wait for a
// stack that sleeps or starts. netstack does not create devices or encrypt, and knows only those services and tasks
// that are in its tables. netstacktest has an in-memory device, and packets for tests.
//
// Start with DESIGN.md, then read fabric.go (the route of a packet), flow.go (VIPs), proxy.go and stack.go.
package netstack
