// Package native is the native runtime: it runs containers in the machine's own kernel, as runc does, but needs neither
// cgo, nor root, nor another program.
//
// The shim starts this program as a launcher, and sends it a Config. The launcher does what that says, and replaces
// itself with the container's program. So the shim is the parent of each process, and nothing else stays beside it.
//
// The launcher of a container's first process starts in new namespaces, and builds the container's file system. That
// of `docker exec` starts in the container's namespaces: a thread of the shim joins them first (Join). A Go process
// cannot join a user namespace, so a container has that of its shim.
//
// An image is not trusted, and another container may change a volume meanwhile. So each path is resolved by the kernel
// within the container's root, and mounts go to descriptors. The launcher is executed from a read-only mount, because a
// container can make it execute itself, and so gets hold of its file (CVE-2019-5736).
//
//	launcher.go   Config, and both sides of the launcher's start
//	rootfs.go     the file system; mount.go: a mount, and its place
//	process.go    limits, user, capabilities, filters, exec
//	init.go       the first process of `docker run --init`
//	check.go      whether a machine allows all that
package native
