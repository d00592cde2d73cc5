// Package volume is a node's part in the volume sets of its assignments: it takes and sends snapshots, keeps those of
// other nodes, moves and restores volumes, and fences its tasks. The leader decides (sched); package disk reads and
// writes the volumes; package snapshot has the repositories; package lease has the rules of the fence.
//
// A node has no plan of its own. From a set, as it is now, follow the jobs that must run (set.go). A job that is no
// longer wanted is ended before another begins, and each can begin again after a restart:
//
//	holder         takes snapshots on time and on request (copies.go), and sends them to each keeper and outside
//	               (send.go). This needs no leader. When the writers have ended it takes a final one (final.go).
//	               Without a lease it pauses the tasks instead (holder.go). It also restores in place (restore.go).
//	keeper         stores what the holder sends, applies the retention (copies.go), and promises (server.go).
//	both           fetch the older snapshots that they lack from the set's other nodes (history.go).
//	retired node   deletes its snapshots when the others have fetched them (history.go).
//	both ends of   send and receive the volumes (change.go). The target of a failover restores the newest snapshot
//	a change       anywhere, and waits until the old holder is fenced (failover.go). New volumes stay hidden until the
//	               store names their node as holder.
//	former holder  removes volumes that were moved. After a failover it keeps them as forks (holder.go).
//
// What a job cannot do is in the node's report to the leader, and so in `status` (report.go).
//
// The Fence (fence.go) stands apart, because the data plane asks it for each packet, and because it goes on in an
// upgrade until the next agent has the data plane.
//
// Concurrency: Node.Run owns the server of the mesh port, and for each set one goroutine that starts and ends its jobs,
// one that reports to the leader, and one for each job. Fence.Run owns one for each question that is under way.
package volume
