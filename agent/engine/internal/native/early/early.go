// Package early runs the native runtime's processes before nearly all of the program is initialized, as
// agent/sandbox/early does for sandboxes.
package early

import (
	"github.com/meshswarm/meshswarm/agent/engine/internal/native"
	_ "github.com/meshswarm/meshswarm/agent/userns" // a process in a new user namespace waits for its users first
)

func init() { native.Main() }
