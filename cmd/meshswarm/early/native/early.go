// Package native runs the native runtime's processes before nearly all of the program is initialized, as
// cmd/meshswarm/early/sandbox does for sandboxes.
package native

import (
	"github.com/meshswarm/meshswarm/engine/native"
	_ "github.com/meshswarm/meshswarm/engine/userns" // a process in a new user namespace waits for its users first
)

func init() { native.Main() }
