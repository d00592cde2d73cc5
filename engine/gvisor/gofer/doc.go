// Package gofer serves the mounts of a container to gVisor's kernel, the sentry, over gVisor's protocol lisafs.
//
// gVisor's own file server needs a chroot and capabilities, and shows the account as the owner of every file. This one
// needs neither, and keeps each file's owner and mode in an attribute (package owners). The sentry checks the
// permissions of tasks; the server does whatever the account may do. The sentry must run with --directfs=false, or it
// would go around the server, and with --host-fifo=open, or it could not open the pipes that it makes.
//
// # Staying inside a mount
//
// The server never resolves a path. It has an O_PATH descriptor of each file, and gets the next one by opening one name
// in a directory without following a link; lisafs refuses names with a slash, "." and "..". Calls that take no such
// descriptor get its name in /proc/self/fd, the process' working directory, which leads to that very file even if it is
// a symbolic link. So it does not matter what others rename meanwhile. As with a bind mount, a file that is open stays
// so when it is moved out of the mount. Devices are never opened or made.
//
// lisafs calls the methods from many goroutines.
//
// Start with gofer.go, which has the process and its mounts, and file.go.
package gofer
