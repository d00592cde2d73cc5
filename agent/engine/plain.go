package engine

import (
	"github.com/meshswarm/meshswarm/agent/engine/internal/confine"
	"github.com/meshswarm/meshswarm/agent/engine/runsc"
)

// Runtimes for machines that allow no namespaces. gVisor's kernel is a plain process of the account there.
const (
	// LandlockRuntime confines gVisor's processes with Landlock.
	LandlockRuntime = "gvisor-landlock"
	// UnconfinedRuntime is the same without Landlock. It is never a default.
	UnconfinedRuntime = "gvisor-unconfined"
)

// ErrNoLandlock is wrapped by the error of CheckPlain if only UnconfinedRuntime can run.
var ErrNoLandlock = confine.ErrNoLandlock

// IsPlain reports whether a runtime is one of those that need no namespaces.
func IsPlain(runtime string) bool { return runtime == LandlockRuntime || runtime == UnconfinedRuntime }

// CheckPlain returns why this process could not start containers with a runtime that needs no namespaces.
func CheckPlain(runtime string) error {
	if err := runsc.Check(); err != nil || runtime == UnconfinedRuntime {
		return err
	}
	return confine.Check()
}
