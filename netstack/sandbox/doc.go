// Package sandbox owns a task's network namespace.
//
// Each task has a sandbox container without a network of its own. Its process is the hidden command "meshswarm sandbox"
// (Main). It reads a Spec from a directory that it shares with the node, and creates one device per network: a TUN, or
// a veth pair with a packet socket where TUN is not available. It sets addresses, routes and MTU, opens the DNS sockets
// at 127.0.0.11:53, and drops all capabilities. Then it serves requests on a unix socket in that directory, only from
// the user who owns it: for the descriptors (RequestHandover), the TCP sockets (Sockets, Listeners), the state of the
// connections (ReadTraffic), a connection to a port of the task (Connect), or unconnected sockets (Handover).
//
// So the node needs no privileges and never enters a namespace. A restarted node gets the same descriptors again: the
// task's interfaces and connections continue meanwhile.
//
// The sandbox reads no packets, answers no DNS queries, and knows no container engine. It serves one request at a time,
// and nothing runs while it is idle.
//
// Where a machine allows no namespaces, the sandbox keeps socket pairs instead (PairsArg). Their other ends go to the
// task's own kernel, which also answers the requests about its sockets.
//
// Main has two stages of the same binary. The first sets up. The second ("keep") is a new image of the process,
// executed without any privilege, so that neither memory nor threads of the setup remain. The built-in engine needs
// neither stage where it has namespaces: the shim beside the task hosts a Server.
//
// Start with spec.go, which says what the node wants, and setup.go. DESIGN.md has the protocol and the reasons.
package sandbox
