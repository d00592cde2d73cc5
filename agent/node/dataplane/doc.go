// Package dataplane connects a member's netstack, mesh and relay client, and puts its assignments into effect.
//
// The leader's assignments are the only source of the tables. The latest ones are kept on disk, sealed, so that a
// restarted agent forwards packets before it has found a manager.
//
// Start with assignments.go, and tables.go, which turns them into netstack.Tables and mesh peers. machine.go says which
// ports of the machine a task reaches, and prober.go finds lost nodes without a leader.
//
// Start runs the stack, the mesh and the relay client. The caller runs Follow, Assignments.Run and Rekeyer.Run.
package dataplane
