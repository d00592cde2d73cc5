// Package shim runs the processes beside containers before most of the program is initialized, as
// cmd/meshswarm/early/sandbox does for sandboxes: one lives as long as each container.
package shim

import (
	_ "github.com/meshswarm/meshswarm/cmd/meshswarm/early/landlock"
	_ "github.com/meshswarm/meshswarm/cmd/meshswarm/early/native" // its processes start sooner
	"github.com/meshswarm/meshswarm/engine/shim"
)

func init() { shim.Main() }
