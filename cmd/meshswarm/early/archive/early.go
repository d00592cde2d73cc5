// Package archive runs the process that copies a container's files as soon as its own packages are initialized, as
// cmd/meshswarm/early/sandbox does for sandboxes: `docker cp` starts it several times.
package archive

import (
	"github.com/meshswarm/meshswarm/engine/archive"
	_ "github.com/meshswarm/meshswarm/engine/userns" // a process in a new user namespace waits for its users first
)

func init() { archive.Main() }
