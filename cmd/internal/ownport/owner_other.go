//go:build !linux

package ownport

import (
	"net"
	"os"
)

// clientOwner takes each client for one of the command's own account.
func clientOwner(net.Conn) (uid int, _ error) { return os.Geteuid(), nil }
