package doctor

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/internal/node"
	"github.com/meshswarm/meshswarm/internal/health"
	"github.com/meshswarm/meshswarm/raft/state"
)

// checkNodes finds nodes that are connected and still get no tasks. Nodes that are down are found by the check of the
// mesh.
func checkNodes(nodes []swarm.Node) (found []finding) {
	for _, n := range nodes {
		problem, fix := n.Status.Message, ""
		switch {
		case state.WithoutTasks(n.Spec, n.Status):
			continue
		case state.CannotStart(n.Status):
			fix = "meshswarm doctor " + n.Description.Hostname + " says how to fix that; or keep it as a node " +
				"without tasks: meshswarm node update --availability drain " + n.Description.Hostname
		case n.Status.State == swarm.NodeStateDisconnected:
			fix = "start the engine there; tasks with volumes wait for it, or for meshswarm node rm --force " +
				n.Description.Hostname
		case n.Status.State != swarm.NodeStateReady:
			continue
		}
		if problem != "" {
			found = append(found, finding{"nodes", stateLimited, n.Description.Hostname +
				" gets no new tasks: " + problem, fix})
		}
	}
	return found
}

// checkTasks has a finding if the node can start no container. That is no fault if it is drained.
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

// checkVersions finds nodes with an older program. They keep new features off for the whole swarm.
func checkVersions(nodes []swarm.Node) []finding {
	const check = "versions"
	newest, target := node.NewestLevel(nodes), ""
	var behind []string
	for _, n := range nodes {
		if program := state.ProgramOf(n.Description); program.Level < newest {
			behind = append(behind, n.Description.Hostname)
		} else {
			target = program.Version
		}
	}
	switch {
	case len(behind) > 0:
		slices.Sort(behind)
		return oneFinding(check, stateLimited, "start "+target+" there, or take out a node that is gone for good: "+
			"meshswarm node rm --force NODE",
			"older than %s on %s: until it is upgraded, too, new features are off, or the swarm refuses it", target,
			strings.Join(behind, ", "))
	case !node.SameVersion(nodes):
		return oneFinding(check, stateOK, "", "several, which work together (meshswarm node ls shows them)")
	}
	return nil
}

// checkSubnets reports the subnets of the swarm that the node's machine also has routes to.
func (d *doctor) checkSubnets(context.Context) (found []finding) {
	for _, o := range d.node.Overlaps {
		found = append(found, oneFinding("subnets", stateLimited, o.Remedy(), "%s", health.OneLine(o.Text()))...)
	}
	return found
}
