// Package fdpass passes file descriptors over unix sockets (SCM_RIGHTS). Its callers define their own messages.
// Processes that start early import it, so it must import little.
package fdpass

import (
	"errors"
	"io"
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// Rights returns the control message that carries fds, or nil if there are none.
func Rights(fds ...int) []byte {
	if len(fds) == 0 {
		return nil
	}
	return unix.UnixRights(fds...)
}

// ParseRights returns the descriptors in control messages, and skips other kinds of messages.
func ParseRights(oob []byte) (fds []int) {
	messages, _ := unix.ParseSocketControlMessage(oob) // the kernel has written them
	for i := range messages {
		if len(messages[i].Data)%4 == 0 { // otherwise ParseUnixRights would panic
			more, _ := unix.ParseUnixRights(&messages[i])
			fds = append(fds, more...)
		}
	}
	return fds
}

// Write sends data with copies of the files' descriptors.
func Write(c *net.UnixConn, data []byte, files ...*os.File) error {
	var fds []int
	for _, f := range files {
		fds = append(fds, int(f.Fd()))
	}
	_, _, err := c.WriteMsgUnix(data, Rights(fds...), nil)
	return err
}

// Read reads into buf, with room for maxFiles descriptors, which the caller then owns. It fails if the kernel has cut
// off data or descriptors. After an error, no descriptor is left open.
func Read(c *net.UnixConn, buf []byte, maxFiles int) (n int, fds []int, err error) {
	oob := make([]byte, unix.CmsgSpace(4*maxFiles))
	n, oobn, flags, _, err := c.ReadMsgUnix(buf, oob)
	if errors.Is(err, io.EOF) && oobn == 0 {
		// Linux looks for a SOCK_SEQPACKET packet first, and then for the end. If the peer sends and closes in between,
		// the end is reported although the packet is there.
		n, oobn, flags, _, err = c.ReadMsgUnix(buf, oob)
	}
	fds = ParseRights(oob[:oobn])
	switch {
	case err != nil:
	case flags&unix.MSG_CTRUNC != 0:
		err = errors.New("receive descriptors: too many open files")
	case flags&unix.MSG_TRUNC != 0:
		err = errors.New("the message is too long")
	default:
		return n, fds, nil
	}
	Close(fds...)
	return 0, nil, err
}

// Files wraps descriptors in files, which then own them.
func Files(fds []int) (files []*os.File) {
	for _, fd := range fds {
		files = append(files, os.NewFile(uintptr(fd), "received"))
	}
	return files
}

// Close closes descriptors.
func Close(fds ...int) {
	for _, fd := range fds {
		_ = unix.Close(fd)
	}
}
