// Package lease decides when the holder of a volume set may serve, and when another node may take its place, so that
// clients never reach two writers. It has the rules and the clock. It sends nothing: agent/volume and
// agent/manager carry the questions and the answers.
//
// The holder asks the leader and each of its keepers for a promise, several times within the set's wait. It serves
// while the leader OR all keepers have promised within that wait, counted from when it asked (Lease). So it survives
// the loss of the managers, and the loss of a keeper, but not both.
//
// A failover is a commit in the store that names one keeper. From then on the leader promises nothing, and neither does
// that keeper once it has heard of it. The keeper takes over when the wait has passed since the last promise of both
// (Promises). Then neither half of the holder's condition can be true. Promises are not stored: a new leader and a
// restarted keeper count from their own start. A target that is no keeper has promised nothing, and waits only for the
// leader's promise.
//
// Both sides must mean the same keepers and the same wait. So the store records both the terms that the holder should
// obey and those that it is known to obey (state.VolumeSet's Obeyed). A failover uses the latter.
//
// No two clocks are compared. Their rates may differ by a tenth, so the holder shortens each wait by that much. Its
// clock counts the time in which the machine is suspended. A virtual machine whose clock stands still while it is
// paused defeats that, as it defeats every lease.
package lease
