// Package supervisor answers those system calls of a container that the kernel would answer wrongly for lack of a range
// of user IDs, or of a control group. It runs in the container's shim.
//
//   - Without a range, a container has one real user. All others are emulated: the supervisor keeps the real,
//     effective and saved IDs and the groups of each thread, and changes them by Linux's rules. Changes of a file's
//     owner succeed without effect. Emulated users are not separated from each other, because the kernel sees one user.
//   - The kernel shows one owner for all files, and some programs refuse files that are not root's, or not their own.
//     The supervisor knows these programs by name, and shows each the owner that it expects. So nothing is stored.
//   - Above the limit of processes, clone fails with EAGAIN.
//   - sysinfo reports the limit of memory as the machine's.
//
// A seccomp filter (Config.Profile) stops these calls, and the supervisor is the tracer of all processes (ptrace).
// Other calls run at full speed; signals pass through the tracer. Notifications (SECCOMP_RET_USER_NOTIF) would not do:
// a signal interrupts the wait for them, and getuid would return -EINTR as an ID. The price is that no debugger can
// attach to these processes. The kernel kills them when their tracer ends.
//
// A filter for stat would slow down all programs, or at least the children of these, since no filter can be removed.
// So the tracer follows each system call of such a program instead, and only while the kernel's answer is wrong for it.
//
// Each process that the shim starts has a thread that traces it and its descendants. Tracers share only the count of
// processes, and their users.
//
// Start with calls.go, which has the filter and the answers, and tracer.go.
package supervisor
