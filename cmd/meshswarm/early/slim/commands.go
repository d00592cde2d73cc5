package slim

import "slices"

// postponed has the beginnings of the import paths that only some commands initialize: those that run or examine a node
// (cmd/meshswarm/node.go), and those that read a Compose file (cmd/compose). A test lists the other packages that
// import them.
var postponed = []string{
	"github.com/container-storage-interface/",
	"github.com/russross/blackfriday/",
	"github.com/santhosh-tekuri/jsonschema/",
	"gvisor.dev/gvisor/pkg/ring0",
	"gvisor.dev/gvisor/pkg/sentry/",
	"gvisor.dev/gvisor/pkg/sigframe",
	"gvisor.dev/gvisor/pkg/tcpip/nftables",
	"gvisor.dev/gvisor/runsc/",
	module + "cmd/meshswarm/early/gvisor",
	module + "cmd/meshswarm/early/sentry",
	module + "engine/gvisor",
}

func isPostponed(path string) bool {
	return slices.ContainsFunc(postponed, func(prefix string) bool { return hasPrefix(path, prefix) })
}

// isGVisor reports whether a process with these arguments may be a part of gVisor (engine/gvisor.Main).
func isGVisor(args []string) bool {
	if len(args) == 0 {
		return false
	}
	return hasPrefix(baseName(args[0]), "runsc") || args[0] == "gvisor-proc-umounter"
}

func hasPrefix(s, prefix string) bool { return len(s) >= len(prefix) && s[:len(prefix)] == prefix }

func baseName(path string) string {
	start := len(path)
	for start > 0 && path[start-1] != '/' {
		start--
	}
	return path[start:]
}
