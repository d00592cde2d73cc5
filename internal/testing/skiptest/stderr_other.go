//go:build !linux

package skiptest

import "os"

// goStderr returns nil, because labs exist only on Linux.
func goStderr() *os.File { return nil }
