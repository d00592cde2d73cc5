package doctor

import (
	"cmp"
	"context"

	"github.com/meshswarm/meshswarm/agent/api/health"
)

// checkTasks reports a finding if the node cannot start containers. That is not a problem if the node is drained.
func (d *doctor) checkTasks(context.Context) []finding {
	const check = "tasks"
	switch {
	case d.node.StartError == "":
		return nil
	case d.node.Drained:
		return oneFinding(check, stateOK, "", "none, because the node is drained; no container could start: %s",
			d.node.StartError)
	}
	return oneFinding(check, stateLimited, "fix the engine (below), or keep it as a manager or entry node without "+
		"tasks: meshswarm node update --availability drain "+cmp.Or(d.node.Hostname, "NODE"), "the node gets none")
}

// checkSubnets reports the subnets of the swarm that the node's machine also has routes to.
func (d *doctor) checkSubnets(context.Context) (found []finding) {
	for _, o := range d.node.Overlaps {
		found = append(found, oneFinding("subnets", stateLimited, o.Remedy(), "%s", health.OneLine(o.Text()))...)
	}
	return found
}
