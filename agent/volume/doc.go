// Package volume is a node's part in the volume sets of its assignments: it takes and sends snapshots, keeps those of
// other nodes, moves and restores volumes, and fences its tasks. The leader makes the decisions (sched/volumeset), and
// agent/snapshot has the repositories. A place is where copies are stored: a node, or the off-site store. A set's
// epoch rises with each new holder. The subpackages:
//
//	disk    reads and writes the files of volumes, and captures them at one instant
//	copier  is the process that touches those files
//	pause   is the process that pauses their writers
//	lease   has the rules for when a holder may serve, and when another node may replace it
//	csi     provides cluster volumes, through CSI plugins
//
// A node has no plan of its own. The current state of a set determines which jobs must run (set.go). A job that is no
// longer needed ends before another begins, and every job can start over after a restart. The jobs, by the node's role:
//
//	holder          takes snapshots on schedule and on request (copies.go), and sends them to each keeper and
//	                off-site (send.go). This needs no leader. When the writers have ended, it takes a final snapshot
//	                (final.go). Without a lease it pauses the tasks instead (holder.go). It also restores in place
//	                (restore.go). The interval follows the length of the pauses (pace.go). Between snapshots, it reads
//	                and sends PostgreSQL's WAL (wal.go), and reports the times that cannot be restored (spans.go). It
//	                checks that the off-site store still has what was sent (store_check.go).
//	keeper          stores what the holder sends, applies the retention (copies.go), and grants promises
//	                (server.go). It records when it has last heard from the holder (contacts.go).
//	holder, keeper  fetch the older snapshots and WAL that they lack from the set's other nodes (history.go).
//	retired node    deletes its snapshots when the others have fetched them (history.go).
//	source, target  send and receive the volumes of a move (change.go). The target of a failover restores the newest
//	                snapshot from any node, and waits until the old holder is fenced (failover.go). New volumes stay
//	                hidden until the store names their node as holder.
//	former holder   removes volumes that were moved. After a failover it keeps them as forks (holder.go), unless
//	                they equal the final snapshot (unchanged.go).
//
// The Ledger (ledger.go) covers all volumes with data, with or without a set. It keeps tasks from starting on a new,
// empty volume in place of one that has vanished, and tells a prune what to keep (ledger_needs.go).
// vanished_paths.go does the same for paths of the machine.
//
// The node reports a job's failures to the leader, so that they appear in `status` (report.go).
//
// The Fence (fence.go) is separate, because the data plane consults it for each packet, and because it keeps running in
// an upgrade until the next agent has taken over the data plane.
//
// Concurrency: Node.Run owns the server of the mesh port, a goroutine that saves the contacts, and for each set one
// that starts and ends its jobs, one that reports to the leader, and one for each job. Fence.Run owns one for each
// request in flight.
package volume
