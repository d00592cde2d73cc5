// Package rafttest contains test doubles for package raft: Proposer, a cluster of one without raft or disk, for tests
// that only need batches applied; Network, in-memory streams that can be cut and healed; and Cluster, real managers
// over such a network, with their data in the test's temporary directory, which can be killed and started again.
// InMemory moves those directories from a busy disk to memory.
package rafttest
