package manager

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
	"github.com/meshswarm/meshswarm/state"
)

// The messages between nodes keep their form. The routes of the control port are in decisions.
func TestGolden(t *testing.T) {
	goldentest.Check(t, "quorum-request", goldentest.JSON[joinRaftRequest]())
	goldentest.Check(t, "leader-answer", goldentest.JSON[leaderAnswer]())
	attach := goldentest.Filled[AttachRequest]()
	attach.Spec = swarm.TaskSpec{Runtime: swarm.RuntimeNetworkAttachment} // state has all of it
	goldentest.CheckValue(t, "attach-request", goldentest.JSON[AttachRequest](), attach)
	goldentest.Check(t, "attach-answer", goldentest.JSON[attachAnswer]())
	goldentest.Check(t, "disconnect-request", goldentest.JSON[disconnectRequest]())
	goldentest.Check(t, "attachable-answer", goldentest.JSON[[]state.AssignedNetwork]())
	goldentest.Check(t, "removed-nodes", goldentest.JSON[removedNodes]())
	goldentest.Check(t, "volume-name", goldentest.JSON[volumeName]())
	goldentest.Check(t, "volume-names", goldentest.JSON[volumeNames]())
	goldentest.Check(t, "volume-needs", goldentest.JSON[volumeNeeds]())
	goldentest.CheckWords(t, map[string]any{"refused": codeRefused})
}
