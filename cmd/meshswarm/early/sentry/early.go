// Package sentry runs the sentry as soon as its packages are initialized. gVisor's other processes have to wait for
// net/url, and with it for the schemas of Compose files.
package sentry

import "github.com/meshswarm/meshswarm/engine/gvisor/sentry"

func init() { sentry.Main() }
