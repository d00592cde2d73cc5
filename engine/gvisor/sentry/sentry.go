// Package sentry runs gVisor's sentry, the kernel that a container's programs see, and has what gVisor's other
// processes share with it. It is apart from them because it imports less, and so can start sooner
// (cmd/meshswarm/early).
package sentry

import (
	"context"
	"os"
	"path/filepath"
	"runtime/debug"
	"time"

	"github.com/google/subcommands"
	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/sentry/seccheck"
	"gvisor.dev/gvisor/runsc/cli"
	"gvisor.dev/gvisor/runsc/cmd/sentry/sentrycmd"
	"gvisor.dev/gvisor/runsc/cmd/util"
	"gvisor.dev/gvisor/runsc/flag"

	"github.com/meshswarm/meshswarm/engine/gvisor/locks"
)

// Names by which this program is executed (argv[0]).
const (
	// Name is the sentry's.
	Name = "runsc-sandbox"
	// GoferName starts the gofer of a container without namespaces. Its argument is a gofer.Config, as JSON.
	GoferName = "runsc-plain-gofer"
)

// Main runs the sentry if this process was started as one, and does not return then.
func Main() {
	if len(os.Args) == 2 && os.Args[0] == GoferName {
		servePlain(os.Args[1])
	}
	if filepath.Base(os.Args[0]) != Name {
		return
	}
	PostponeGC()
	locks.Share()
	allowRouteEvents()
	seccheck.Initialize() // now, while the gofer is still starting: gVisor would wait for that first
	cli.Run(nil, map[util.SubCommand]string{boot{new(sentrycmd.Boot)}: "", plainBoot{}: ""}, nil)
}

type boot struct{ *sentrycmd.Boot }

// Execute implements subcommands.Command.
func (b boot) Execute(ctx context.Context, f *flag.FlagSet, args ...any) subcommands.ExitStatus {
	// gVisor starts this process as its prewarmer, which would close this descriptor of the sentry's program. A sentry
	// that has executed itself again has its root already, and may use the number for something else.
	const programFD = 3
	if f.Lookup("setup-root").Value.String() == "true" {
		_ = unix.Close(programFD)
	}
	return b.Boot.Execute(ctx, f, args...)
}

// PostponeGC turns off garbage collection for half a second, unless the process grows large, to leave the processors to
// the container's start. Later it frees the memory that only the start needed.
func PostponeGC() {
	limit := debug.SetMemoryLimit(48 << 20)
	debug.SetGCPercent(-1)
	time.AfterFunc(time.Second/2, func() {
		debug.SetGCPercent(100)
		debug.SetMemoryLimit(limit)
	})
	time.AfterFunc(10*time.Second, debug.FreeOSMemory)
}
