package checkup

import (
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/cmd/internal/node"
	"github.com/meshswarm/meshswarm/state"
)

// The checks that are about the swarm, and not about a machine.
const checkManagers, checkVersions, checkOthers = "managers", "versions", "nodes"

var swarmChecks = []string{checkManagers, checkVersions, checkOthers}

// CheckSwarm checks how many managers may fail, whether all nodes run the same version, and whether they accept tasks.
func CheckSwarm(nodes []swarm.Node) []api.Finding {
	return slices.Concat(majority(nodes), versions(nodes), idleNodes(nodes))
}

// majority checks how many managers may fail.
func majority(nodes []swarm.Node) []api.Finding {
	const check = checkManagers
	all, reachable := 0, 0
	for _, n := range nodes {
		if n.ManagerStatus != nil {
			all++
			if n.ManagerStatus.Reachability == swarm.ReachabilityReachable {
				reachable++
			}
		}
	}
	spare := reachable - (all/2 + 1)
	switch {
	case reachable < all:
		return finding(check, api.FindingLimited, "meshswarm node ls shows which",
			"%d of %d are reachable: %d more may be lost", reachable, all, max(spare, 0))
	case spare < 1 && len(nodes) >= 3:
		return finding(check, api.FindingLimited, "meshswarm node promote NODE, until there are three",
			"%d, so none may be lost", all)
	}
	return finding(check, api.FindingOK, "", "%d, of which %d may be lost", all, spare)
}

// versions finds nodes with an older binary. They keep new features off for the whole swarm.
func versions(nodes []swarm.Node) []api.Finding {
	const check = checkVersions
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
		return finding(check, api.FindingLimited,
			"start "+target+" there, or remove the node if it is gone for good: meshswarm node rm --force NODE",
			"older than %s on %s: until it is upgraded, too, new features are off, or the swarm refuses it", target,
			strings.Join(behind, ", "))
	case newest < state.Oldest && state.OldRelease(target) != "":
		return finding(check, api.FindingLimited,
			"upgrade all nodes to "+state.OldestRelease+" with that version's command, or stop them all and start "+
				"them with this version",
			"all nodes are older than %s, so this command can neither deploy to them nor upgrade them",
			state.OldestRelease)
	case !node.SameVersion(nodes):
		return finding(check, api.FindingOK, "", "several, which work together (meshswarm node ls shows them)")
	}
	return nil
}

// idleNodes finds nodes that are connected but accept no tasks. Nodes that are down are found by the check of the mesh.
func idleNodes(nodes []swarm.Node) (found []api.Finding) {
	for _, n := range nodes {
		problem, fix := n.Status.Message, ""
		switch {
		case health.WithoutTasks(&n):
			continue
		case health.CannotStart(&n):
			fix = "meshswarm doctor " + n.Description.Hostname + " says how to fix that; or keep it as a node " +
				"without tasks: meshswarm node update --availability drain " + n.Description.Hostname
		case n.Status.State == swarm.NodeStateDisconnected:
			fix = "start the engine there; tasks with volumes wait for it, or for meshswarm node rm --force " +
				n.Description.Hostname
		case n.Status.State != swarm.NodeStateReady:
			continue
		}
		if problem != "" {
			found = append(found, finding(checkOthers, api.FindingLimited, fix, "%s accepts no new tasks: %s",
				n.Description.Hostname, problem)...)
		}
	}
	return found
}
