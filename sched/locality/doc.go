// Package locality says to which nodes its data ties a task (Map.Ties), and keeps the claims on that data up to date
// (Map.Changes). Package sched decides whether the task fits there, and assigns it.
//
// A state.Holding is data on one node: a named volume, an unnamed volume that a slot keeps, or a directory. A
// state.Claim says that a service, or one of its slots, uses a holding. state.Inventory knows both. The rule is:
//
//	A task goes to its claims. A task without one chooses, and claims what it gets.
//
// The files follow that rule:
//
//	claims.go    writes a claim with the assignment, and ends it with its holding
//	volumes.go   takes a task to its claims on named volumes, and paths.go to those on directories and kept volumes
//	choose.go    finds a named volume without a claim, or asks the user; pinned.go has the services that get a new one
//	company.go   keeps the users of a volume together while it has no data; sharers.go says who they are
//	lost.go      holds a task whose data was on a removed node, and unnamed.go one whose kept volumes are not ready
//
// A volume set overrides the claims: sets.go ties a task to the holder of volumes that have copies or are moving, and
// inplace.go to the node on which its data was restored.
//
// A Map does no I/O, and is for one goroutine. sched/DESIGN.md gives the reasons for the rules.
package locality
