// Package early runs gVisor's processes as soon as gVisor's own packages are initialized, as agent/sandbox/early does
// for sandboxes. There are two for each container. It is not in agent/engine/early, which comes before gVisor's
// packages.
package early

import (
	"github.com/meshswarm/meshswarm/agent/engine/runsc"
	_ "github.com/meshswarm/meshswarm/agent/engine/runsc/sentry/early" // the sentry, which starts sooner
)

func init() { runsc.Main() }
