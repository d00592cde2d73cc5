package agent

import (
	"context"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent/ctxtime"
)

const (
	// An agent is idle if it has used at most idleCPU of processor time in the last trimInterval.
	trimInterval = time.Minute
	idleCPU      = trimInterval / 20
)

// trimWhileIdle calls trim after each interval in which the process was idle, until ctx ends. Without that, an agent
// keeps for minutes the heap of its last burst, and for ever each page of the program that it has used once.
func trimWhileIdle(ctx context.Context, used func() time.Duration, trim func()) error {
	for before := used(); ctxtime.Sleep(ctx, trimInterval) == nil; before = used() {
		if used()-before <= idleCPU {
			trim()
		}
	}
	return nil
}

// processorTime returns how long this process has computed.
func processorTime() time.Duration {
	var u unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_SELF, &u) // it fails only for wrong arguments
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
