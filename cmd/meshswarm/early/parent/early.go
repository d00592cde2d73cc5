// Package parent runs the parent process before most of the program is initialized, so that it stays small. See
// cmd/meshswarm/early/sandbox for how that works. The main package imports it only for its effect.
package parent

import "github.com/meshswarm/meshswarm/agent/node/parent"

func init() { parent.Main() }
