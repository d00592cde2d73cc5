// Package slim keeps this program's processes small and quick to start. Those beside and in containers skip the
// initialization of the packages that only the node and the commands use. The commands postpone the most expensive
// ones (commands.go). It imports next to nothing, not even strings, so it comes before nearly all of those. The main
// package imports it only for its effect.
package slim

import (
	"os"
	"slices"

	"github.com/meshswarm/meshswarm/internal/inittask"
)

const module = "github.com/meshswarm/meshswarm/"

// needs has the packages that these processes import, except the standard library. A test keeps it complete.
var needs = []string{
	module + "cmd/meshswarm/early/landlock",
	module + "cmd/meshswarm/early/native",
	module + "cmd/meshswarm/early/sandbox",
	module + "cmd/meshswarm/early/secretenv",
	module + "cmd/meshswarm/early/shim",
	module + "engine/apparmor",
	module + "engine/landlock",
	module + "engine/native",
	module + "engine/native/supervisor",
	module + "engine/owners",
	module + "engine/shim",
	module + "engine/userns",
	module + "internal/ctxtime",
	module + "internal/descriptors",
	module + "internal/fdpass",
	module + "internal/jsonfile",
	module + "internal/lag",
	module + "internal/lazyregexp",
	module + "netstack/sandbox",
	module + "netstack/tasksocket",
	module + "secrets/secretenv",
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
		inittask.SkipUntil(module+last, isNeeded)
	} else if !isGVisor(os.Args) {
		inittask.Postpone(isPostponed)
	}
}

// runner returns the package whose init function runs a process with these arguments, and never returns; "" for all
// other processes. It cannot import their names, or it would be initialized after them.
func runner(args []string) string {
	switch {
	case len(args) == 0:
	case args[0] == "meshswarm-launcher", args[0] == "/dev/init":
		return "cmd/meshswarm/early/native"
	case args[0] == "/dev/secret-env":
		return "cmd/meshswarm/early/secretenv"
	case len(args) == 3 && args[1] == "shim":
		return "cmd/meshswarm/early/shim"
	case len(args) > 1 && args[1] == "sandbox":
		return "cmd/meshswarm/early/sandbox"
	}
	return ""
}

func isNeeded(path string) bool { return isStandard(path) || slices.Contains(needs, path) }

// isStandard reports whether a package belongs to the standard library.
func isStandard(importPath string) bool {
	for _, c := range importPath {
		if c == '.' || c == '/' {
			return c == '/'
		}
	}
	return true
}
