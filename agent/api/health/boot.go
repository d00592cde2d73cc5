package health

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

// bootProblems finds the nodes that nothing would start again after a reboot.
func bootProblems(nodes []swarm.Node, stats []api.NodeStats) (found []Problem) {
	for _, n := range stats {
		if n.NoBoot {
			p := nodeWarning(nodes, n.ID, "boot")
			p.Text = "will not start after a reboot: as root, enable lingering for its account (loginctl " +
				"enable-linger) or install cron; then run `node add` again, or run this command on its machine"
			p.Command = "meshswarm boot on"
			found = append(found, p)
		}
	}
	return found
}

// shutdownProblems finds the holders of replicated volumes that may not send their final snapshots at a shutdown.
func shutdownProblems(nodes []swarm.Node, stats api.Stats) (found []Problem) {
	for _, n := range stats.Nodes {
		holdsCopied := func(s *state.VolumeSet) bool { return s.Holder == n.ID && s.Replicated() }
		if n.ShutdownRisk == "" || !slices.ContainsFunc(stats.VolumeSets, holdsCopied) {
			continue
		}
		p := nodeWarning(nodes, n.ID, "shutdown")
		p.Text = "has too little time to stop when its machine shuts down"
		if n.ShutdownRisk == api.ShutdownUnordered {
			p.Text = "does not run in its systemd unit, so a shutdown does not wait for it"
		}
		p.Text += ": the copies of its volumes may miss the final snapshot. Run `node add --sudo` for it again, or " +
			"see the step for root"
		p.Command = "meshswarm doctor " + n.ID
		found = append(found, p)
	}
	return found
}
