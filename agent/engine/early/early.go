// Package early runs the processes beside containers before most of the program is initialized, as agent/sandbox/early
// does for sandboxes: one lives as long as each container.
package early

import (
	_ "github.com/meshswarm/meshswarm/agent/engine/internal/confine/early"
	_ "github.com/meshswarm/meshswarm/agent/engine/internal/native/early" // its processes start sooner
	"github.com/meshswarm/meshswarm/agent/engine/shim"
)

func init() { shim.Main() }
