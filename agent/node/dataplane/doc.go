// Package dataplane connects a member's netstack, mesh and relay client, and puts its assignments into effect.
//
// The leader's assignments are the only source of the tables. The latest ones are kept on disk, sealed, so that a
// restarted agent forwards packets before it has found a manager.
//
//	assignments.go  applies and stores the assignments
//	tables.go       turns them into netstack.Tables and mesh peers; tables_network.go builds the networks that have
//	                changed, with the names that service DNS knows; sites.go adds the web ports, and habits.go the
//	                names that Compose projects expect
//	task_attach.go  attaches sandboxes; hostports.go checks their host-mode ports
//	egress.go       gives each task its service's egress list; egress_running.go adapts a task that already runs
//	machine.go      says which ports of the machine a task reaches; machine_served.go has those that need no entry
//	drain.go        decides how long a stopping task waits for its clients
//	resolve.go      resolves names for meshswarm proxy
//	meshkey.go      stores and rotates the node's WireGuard key
//	prober.go       finds lost nodes without a leader
//	handover.go     passes the data plane to the next agent in an upgrade
//
// Start runs the stack, the mesh and the relay client. The caller runs Follow, Assignments.Run and Rekeyer.Run.
package dataplane
