// Package gvisor runs gVisor's processes as soon as gVisor's own packages are initialized, as
// cmd/meshswarm/early/sandbox does for sandboxes. There are two for each container. It is not in
// cmd/meshswarm/early/shim, which comes before gVisor's packages.
package gvisor

import (
	_ "github.com/meshswarm/meshswarm/cmd/meshswarm/early/sentry" // the sentry, which starts sooner
	"github.com/meshswarm/meshswarm/engine/gvisor"
)

func init() { gvisor.Main() }
