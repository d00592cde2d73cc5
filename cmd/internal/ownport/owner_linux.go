package ownport

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"

	"github.com/prometheus/procfs"
)

// attempts is how often the table of sockets is read. The kernel may skip a line while other sockets come and go.
const attempts = 3

var errClosed = errors.New("it closed its socket before its account was known: let it wait for an answer")

// clientOwner returns the account that owns the other end of a connection on the loopback interface.
func clientOwner(c net.Conn) (uid int, _ error) {
	for range attempts {
		found, err := findSocket(c.RemoteAddr().(*net.TCPAddr), c.LocalAddr().(*net.TCPAddr))
		switch {
		case err != nil:
			return 0, fmt.Errorf("find its account: %w", err)
		case found == nil:
		case found.inode == 0: // the table shows such a socket as root's
			return 0, errClosed
		default:
			return found.uid, nil
		}
	}

	if os.Getenv("WSL_DISTRO_NAME") != "" { // the programs of Windows share the loopback address, but not the table
		return os.Geteuid(), nil
	}
	return 0, errClosed
}

type socket struct {
	uid   int
	inode uint64 // 0 once no process has the socket
}

// findSocket returns the TCP socket with these addresses, or nil. A socket for IPv6 may have IPv4 addresses.
func findSocket(local, remote *net.TCPAddr) (*socket, error) {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return nil, err
	}

	//lint:ignore SA1019 netlink needs the module tcp_diag, which a locked-down machine may lack
	for _, read := range []func() (procfs.NetTCP, error){proc.NetTCP, proc.NetTCP6} {
		table, err := read()
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // a kernel may lack IPv6
			return nil, err
		}

		for _, line := range table {
			isLocal := line.LocalPort == uint64(local.Port) && line.LocalAddr.Equal(local.IP)
			if isLocal && line.RemPort == uint64(remote.Port) && line.RemAddr.Equal(remote.IP) {
				return &socket{uid: int(line.UID), inode: line.Inode}, nil
			}
		}
	}
	return nil, nil
}
