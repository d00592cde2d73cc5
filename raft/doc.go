// Package raft replicates batches of changes among the managers with hashicorp/raft, and applies them to each manager's
// state.Store. It is the only package that imports hashicorp/raft (as hraft).
//
// New returns a Raft without any I/O. Run opens the directory, takes part in elections and replication, and returns
// when its context ends (nil) or the storage fails (a *StorageError). Propose replicates one batch; Lead runs the
// leader's loops once per term, after everything committed is applied; Verify confirms the leadership for a
// linearizable read; AddManager and RemoveManager change the membership.
//
// Salvage, Reinitialize and Discard work on the files of a manager that is not running. They start a new cluster from
// one manager's state or from a backup, and make room for the other managers' state.
//
// Start with propose.go and lead.go. If its storage fails (safe_store.go), a node continues without its manager, and
// repairs it (agent/raft_recovery.go). agent/force_new_cluster.go and agent/restore.go start a recovery.
//
// Everything on disk except indexes, terms of entries and the managers' addresses in a snapshot's head is sealed.
// Connections come from a Stream, which has authenticated them; this package limits how much they can make it read.
//
// What runs concurrently: in Run, one errgroup that watches the leadership, the leader and the storage, besides
// hashicorp/raft's own goroutines. All of them have ended when Run returns. Calls run hashicorp/raft's blocking
// functions in a goroutine each, so that a context can end the wait.
//
// This package does not decide which nodes are managers, does not forward calls to the leader, and does not interpret
// what it stores. Protocol, files and trade-offs: DESIGN.md. Test doubles: rafttest.
package raft
