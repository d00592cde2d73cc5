package faults

import (
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

var _ = add(fault{
	name: "an update names an image that does not exist",
	make: func(t *testing.T) string {
		l := lab.Shared(t)
		l.Deploy(t, lab.Unwatched, "--name", "typo", images.Probe)
		l.On(t, 1, "service", "update", "--detach", "--no-resolve-image", "--image",
			strings.Repeat("0", 64), "typo")
		return l.Socket(1)
	},
	cause: `typo .*0{64}: not on this node and cannot be pulled`, remedy: `meshswarm service rollback typo`,
	codes: []health.Code{health.CodeUpdate, health.CodeTaskFailed},
}, fault{
	name: "a health check fails",
	make: func(t *testing.T) string {
		l := lab.Shared(t)
		l.On(t, 1, "service", "create", "--detach", "--name", "ill", "--health-cmd", "echo no database; exit 1",
			"--health-interval", "200ms", "--health-retries", "1", "--stop-grace-period", "1s", "--restart-delay", "1s",
			images.Tools, "sleep", "999")
		return l.Socket(1)
	},
	cause: `ill .*the health check exited with 1: no database`, remedy: `meshswarm service (logs|explain|ps) .*ill`,
	codes: []health.Code{health.CodeTasksMissing, health.CodeTaskFailed},
})
