package health

import (
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

// Only a node whose volumes have copies loses something if it cannot stop in order.
func TestShutdownProblems(t *testing.T) {
	copied := state.CopyPolicy{Copies: 1, Every: time.Minute}
	found := shutdownProblems(nil, api.Stats{
		Nodes: []api.NodeStats{
			{ID: "cron", ShutdownRisk: api.ShutdownUnordered},
			{ID: "ubuntu", ShutdownRisk: api.ShutdownHasty},
			{ID: "without-copies", ShutdownRisk: api.ShutdownHasty},
			{ID: "debian"},
		},
		VolumeSets: []*state.VolumeSet{
			{Holder: "cron", Policy: copied}, {Holder: "ubuntu", Policy: copied}, {Holder: "ubuntu", Policy: copied},
			{Holder: "without-copies"}, {Holder: "debian", Policy: copied},
		},
	})
	if len(found) != 2 || !strings.Contains(found[0].Text, "systemd unit") ||
		!strings.Contains(found[1].Text, "too little time") || found[1].Command != "meshswarm doctor ubuntu" {
		t.Errorf("%q", lines(found))
	}
}
