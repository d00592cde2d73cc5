// Package sandbox runs the sandbox process before most of the program is initialized.
//
// "meshswarm sandbox" shares a container with a task. It is started twice for each task, and runs as long as the task.
// The other packages of the program prepare tables and schemas when they are initialized, which costs tens of
// milliseconds, and megabytes that the sandbox never uses. Packages are initialized in the order of their paths, as
// soon as their imports are (Go specification, "Program initialization"). This package imports next to nothing, so it
// comes before nearly all others.
//
// The main package imports it only for its effect. A test of the command line checks that the expensive packages come
// later.
package sandbox

import (
	"fmt"
	"os"

	"github.com/meshswarm/meshswarm/netstack/sandbox"
)

func init() {
	if len(os.Args) < 2 || os.Args[1] != "sandbox" {
		return
	}
	if err := sandbox.Main(os.Args[2:]); err != nil {
		fmt.Fprintln(os.Stderr, "meshswarm sandbox:", err)
		os.Exit(1)
	}
	os.Exit(0)
}
