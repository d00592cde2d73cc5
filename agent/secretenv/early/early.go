// Package early runs secretenv.Main before most of the program is initialized, as agent/sandbox/early does for
// sandboxes: it is a part of each health check.
package early

import "github.com/meshswarm/meshswarm/agent/secretenv"

func init() { secretenv.Main() }
