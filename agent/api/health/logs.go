package health

import (
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
)

// logProblems finds the nodes that cannot keep logs.
func logProblems(nodes []swarm.Node, stats []api.NodeStats) (found []Problem) {
	for _, n := range stats {
		if n.LogsNotKept == "" {
			continue
		}
		p := nodeWarning(nodes, n.ID, CodeLogs, "logs")
		p.Text = "cannot keep logs, because writing to its data directory fails: they are lost with their tasks"
		p.Command = "meshswarm node logs " + nodeWord(nodes, p)
		if n.LogsNotKept == api.LogsDiskFull {
			p.Text = "does not keep logs, because its disk is nearly full: they are lost with their tasks until you " +
				"free some space"
			p.Command = "meshswarm doctor " + nodeWord(nodes, p)
		}
		found = append(found, p)
	}
	return found
}
