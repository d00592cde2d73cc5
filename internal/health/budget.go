package health

import (
	"fmt"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/ownapi"
)

// budgetProblems finds the nodes that refuse traffic for lack of memory.
func budgetProblems(nodes []swarm.Node, stats []ownapi.NodeStats) (found []Problem) {
	for _, n := range stats {
		if !n.TrafficBudget.Refusing {
			continue
		}
		p := nodeWarning(nodes, n.ID, "traffic budget")
		p.Text = fmt.Sprintf("has refused connections or requests within the last minute, to stay within its memory "+
			"budget for traffic (%s): if its log names a client that you do not expect, block it in your firewall; "+
			"otherwise add memory, or spread the clients over more nodes", size(n.TrafficBudget.Size))
		p.Command = "meshswarm node logs " + nodeWord(nodes, p)
		found = append(found, p)
	}
	return found
}
