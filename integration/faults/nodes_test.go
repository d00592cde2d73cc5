package faults

import (
	"testing"

	"github.com/meshswarm/meshswarm/integration/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

var _ = add(fault{
	name: "no node meets a constraint",
	make: func(t *testing.T) string {
		l := lab.Shared(t)
		l.On(t, 1, "service", "create", "--detach", "--name", "far", "--constraint", "node.labels.site==moon",
			images.Probe)
		return l.Socket(1)
	},
	cause: `far runs 0 of 1 tasks: .*constraint`, remedy: `meshswarm service explain far`,
})
