// Package native is the native runtime: it runs containers in the machine's own kernel, as runc does, but needs neither
// cgo, nor root, nor another program.
//
// For a container's first process, the shim starts this program as a launcher in new namespaces, and sends it a Config.
// The launcher builds the container's file system, and replaces itself with the container's program. For `docker exec`
// and health checks, a thread of the shim joins the namespaces, and forks (Fork). Both confine their process with the
// same list of system calls. So the shim is the parent of each process, and nothing else stays beside it. A Go process
// cannot join a user namespace, so a container has that of its shim.
//
// An image is not trusted, and another container may change a volume meanwhile. So each path is resolved by the kernel
// within the container's root, and mounts go to descriptors. The launcher and the shim are executed from a read-only
// mount, because a container can make a new process execute itself, and so gets hold of its file (CVE-2019-5736).
//
// Start with launcher.go, which has Config and both sides of the launcher's start.
package native
