// Package locality knows where the data of tasks lives: named volumes, the directories that the swarm has created for
// bind mounts, and kept unnamed volumes. It says to which nodes that data ties a task (Map.Ties), and keeps the records
// of it up to date (Map.Changes). Package sched decides whether the task fits there, and assigns it.
//
// A task's data is looked up in this order:
//
//	sets.go     the holder of a volume set, for volumes that have copies or are moving
//	records.go  state.Node.Claims
//	shared.go   without a record, for services with state.SharesVolumes: where the volume is, or is in use
//	history.go  without a record, for all other services: inferred from earlier tasks and the volumes' labels, with
//	            duplicates.go, sharers_data.go, project_volumes.go and pinned.go; paths.go does the same for paths
//
// unnamed.go has what holds a task back for its kept volumes and directories.
// sharers.go finds the services that have to run on one node. The leader records the place as soon as a task has used
// it. Stored swarms may have data without a record, whose place is inferred.
//
// A Map does no I/O, and is for one goroutine. sched/DESIGN.md gives the reasons for the rules.
package locality
