// Package secretenv runs secretenv.Main before most of the program is initialized, as cmd/meshswarm/early/sandbox does
// for sandboxes: it is a part of each health check.
package secretenv

import "github.com/meshswarm/meshswarm/secrets/secretenv"

func init() { secretenv.Main() }
