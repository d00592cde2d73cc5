// Package volumeset has the leader's decisions about volume sets (state.VolumeSet): which exist, which nodes keep their
// copies, and when their holder changes. sched/DESIGN.md describes the rules.
//
// A Planner reads one view of the store and returns changes. It does no I/O and remembers nothing, so a new leader
// continues where the old one stopped. Package sched runs it between its passes, and stops and places the tasks. The
// nodes move the data and enforce the leases (agent/volume).
//
// The stored object is in state/volumeset.go. The labels that request replication are in
// state/copy_policy.go, and state.Usage says where the replicas of a service have their data.
package volumeset
