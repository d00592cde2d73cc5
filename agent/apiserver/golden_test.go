package apiserver

import (
	"testing"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
	"github.com/meshswarm/meshswarm/state"
)

// Managers of released versions understand forwarded requests, and a node finds the containers that
// an earlier version has attached to networks. TestReleasedRoutes checks the routes.
func TestGolden(t *testing.T) {
	goldentest.Check(t, "connection", goldentest.JSON[connection]())
	goldentest.Check(t, "attached", goldentest.JSON[state.AttachedContainer]())
	goldentest.CheckWords(t, map[string]any{
		"X-Meshswarm-Index": api.IndexHeader, "X-Meshswarm-Not-Leader": notLeaderHeader, "/v1/api": ForwardPrefix,
		"meshswarm.sandbox": state.LabelSandbox, "meshswarm.attached": state.LabelAttached,
		"meshswarm-attached-": attachedSandbox,
	})
}
