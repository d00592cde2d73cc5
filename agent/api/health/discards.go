package health

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
)

// discardProblems reports the volumes of removed stacks that are still on their nodes.
func discardProblems(nodes []swarm.Node, discards []api.NodeDiscard) (found []Problem) {
	for _, d := range discards {
		node := nodeWarning(nodes, d.NodeID, CodeVolumeLeftover, "")
		p := Problem{
			Severity: Info, Kind: KindVolume, ID: d.Name, Name: d.Name, Topic: "discard " + d.NodeID,
			Text:    "was removed with its stack, and node " + node.Name + " deletes it when its tasks have stopped",
			Command: "meshswarm volume ls --filter node=" + nodeWord(nodes, node),
			Code:    CodeVolumeLeftover,
		}
		isReady := func(n swarm.Node) bool { return n.ID == d.NodeID && n.Status.State == swarm.NodeStateReady }
		switch {
		case !slices.ContainsFunc(nodes, isReady):
			p.Text = "was removed with its stack, and node " + node.Name + " deletes it when it is back"
		case d.Err != "":
			p.Severity = Warning
			p.Text = because("was removed with its stack, but node "+node.Name+" cannot delete it", d.Err)
		}
		found = append(found, p)
	}
	return found
}
