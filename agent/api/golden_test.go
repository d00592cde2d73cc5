package api

import (
	"testing"

	"github.com/meshswarm/meshswarm/integration/goldentest"
	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/raft/state"
)

// Command lines and managers of released versions understand a node's responses, and a node finds the containers that
// an earlier version has attached to networks. TestReleasedRoutes checks the routes.
func TestGolden(t *testing.T) {
	goldentest.Check(t, "connection", goldentest.JSON[connection]())
	goldentest.Check(t, "attached", goldentest.JSON[state.AttachedContainer]())
	goldentest.Check(t, "state", goldentest.JSON[ownapi.StateDigest]())
	goldentest.Check(t, "peers", goldentest.JSON[[]ownapi.PeerProbe]())
	goldentest.Check(t, "authority", goldentest.JSON[ownapi.CAProbe]())
	goldentest.Check(t, "engine", goldentest.JSON[ownapi.EngineAddr]())
	goldentest.Check(t, "machine", goldentest.JSON[ownapi.Machine]())
	goldentest.Check(t, "program", goldentest.JSON[ownapi.Program]())
	goldentest.Check(t, "volumes", goldentest.JSON[ownapi.VolumeList]())
	goldentest.Check(t, "rebalance", goldentest.JSON[ownapi.RebalanceResponse]())
	goldentest.Check(t, "ingress-move", goldentest.JSON[ownapi.IngressMove]())
	goldentest.Check(t, "rotate", goldentest.JSON[ownapi.RotateResponse]())
	goldentest.Check(t, "compare", goldentest.JSON[ownapi.SecretComparison]())
	goldentest.Check(t, "dry-run-request", goldentest.JSON[ownapi.DryRunRequest]())
	goldentest.Check(t, "dry-run-response", goldentest.JSON[ownapi.DryRunResponse]())
	goldentest.Check(t, "down", goldentest.JSON[ownapi.DownResponse]())
	goldentest.Check(t, "stats", goldentest.JSON[ownapi.Stats]())
	goldentest.Check(t, "stats-service", goldentest.JSON[ownapi.ServiceHistory]())
	goldentest.Check(t, "stats-node", goldentest.JSON[ownapi.NodeHistory]())
	goldentest.CheckWords(t, map[string]any{
		"X-Meshswarm-Index": ownapi.IndexHeader, "X-Meshswarm-Not-Leader": notLeaderHeader, "/v1/api": ForwardPrefix,
		"meshswarm.sandbox": state.LabelSandbox, "meshswarm.attached": state.LabelAttached,
		"meshswarm-attached-": attachedSandbox,
	})
}
