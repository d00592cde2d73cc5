// Package slim keeps the processes beside and in containers small and quick to start: they skip the initialization of
// the packages that only the node and the commands use. It imports next to nothing, so it comes before nearly all of
// those. The main package imports it only for its effect.
package slim

import (
	"os"
	"slices"

	"github.com/meshswarm/meshswarm/internal/lib/skipinit"
)

const module = "github.com/meshswarm/meshswarm/"

// needs has the packages that these processes import, except the standard library. A test keeps it complete.
var needs = []string{
	module + "agent/engine/early",
	module + "agent/engine/internal/confine",
	module + "agent/engine/internal/confine/early",
	module + "agent/engine/internal/native",
	module + "agent/engine/internal/native/early",
	module + "agent/engine/internal/supervisor",
	module + "agent/engine/shim",
	module + "agent/internal/node/fdpass",
	module + "agent/sandbox",
	module + "agent/sandbox/early",
	module + "agent/secretenv",
	module + "agent/secretenv/early",
	module + "agent/userns",
	module + "internal/lib/apparmor",
	module + "internal/lib/ctxtime",
	module + "internal/lib/descriptors",
	module + "internal/lib/jsonfile",
	module + "internal/lib/lag",
	module + "internal/lib/tasksocket",
	"github.com/creack/pty",
	"github.com/moby/sys/user",
	"github.com/opencontainers/runtime-spec/specs-go",
	"github.com/vishvananda/netlink",
	"github.com/vishvananda/netlink/nl",
	"github.com/vishvananda/netns",
	"golang.org/x/sys/unix",
}

func init() {
	if last := runner(os.Args); last != "" {
		skipinit.Until(module+last, isNeeded)
	}
}

// runner returns the package whose init function runs a process with these arguments, and never returns; "" for all
// other processes. It cannot import their names, or it would be initialized after them.
func runner(args []string) string {
	switch {
	case len(args) == 0:
	case args[0] == "meshswarm-launcher", args[0] == "/dev/init":
		return "agent/engine/internal/native/early"
	case args[0] == "/dev/secret-env":
		return "agent/secretenv/early"
	case len(args) == 3 && args[1] == "shim":
		return "agent/engine/early"
	case len(args) > 1 && args[1] == "sandbox":
		return "agent/sandbox/early"
	}
	return ""
}

func isNeeded(path string) bool { return skipinit.IsStandard(path) || slices.Contains(needs, path) }
