// Package locks makes the file locks of programs in gVisor hold on the machine: against other containers, whatever
// their runtime is, and against the machine's own processes. It runs in the sentry, and covers the files and
// directories of volumes and bind mounts, with flock(2) and the POSIX and OFD locks of fcntl(2).
//
// gVisor keeps two tables of locks for each file, and never tells the machine. These tables still decide between the
// container's processes. The sentry holds their union on the machine, with flock or OFD locks on a copy of gVisor's own
// descriptor of the file. So it opens nothing, needs nothing of the gofer but that descriptor, and the locks end with
// the sentry.
//
// Only the calls that take or test a lock are replaced. gVisor releases locks as before, also when a descriptor is
// closed or a process ends, and then notifies the table's waiters. One of them is this package, which releases
// on the machine what the table no longer has.
//
// A call that waits for a lock of the same container sleeps in gVisor's queue. One that waits for another holder has a
// thread that makes the same blocking call on the machine. All state of a table is guarded by gVisor's mutex for it.
//
// Programs that share a log rely on another lock, which Linux holds during a write with O_APPEND. So the machine makes
// these writes, too (append.go).
//
// Deadlocks are not detected, and execve releases POSIX locks: gVisor does both differently from Linux.
package locks
