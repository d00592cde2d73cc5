package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

// bootProblems finds the nodes that nothing would start again after a reboot.
func bootProblems(nodes []swarm.Node, stats []api.NodeStats) (found []Problem) {
	for _, n := range stats {
		if n.NoBoot {
			p := nodeWarning(nodes, n.ID, CodeNoBoot, "boot")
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
		p := nodeWarning(nodes, n.ID, CodeShutdown, "shutdown")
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

// CutsShort reports whether a shutdown of a node's machine would kill a task before its grace period has ended.
func CutsShort(n api.NodeStats, spec *swarm.TaskSpec) bool {
	return n.StopSeconds > 0 && state.StopGrace(spec).Seconds() >= n.StopSeconds
}

// graceProblems finds the nodes whose shutdown would not wait for the grace period of one of their tasks.
func graceProblems(
	nodes []swarm.Node, services []swarm.Service, tasks map[string][]*swarm.Task, stats []api.NodeStats,
) (found []Problem) {
	for _, n := range stats {
		runsThere := func(t *swarm.Task) bool { return t.NodeID == n.ID && t.Status.State == swarm.TaskStateRunning }
		i := slices.IndexFunc(services, func(s swarm.Service) bool {
			return CutsShort(n, &s.Spec.TaskTemplate) && slices.ContainsFunc(tasks[s.ID], runsThere)
		})
		if i < 0 {
			continue
		}

		p := nodeWarning(nodes, n.ID, CodeShutdown, "grace")
		p.Text = fmt.Sprintf("kills its tasks %s after its machine begins to shut down, but service %s has a "+
			"stop_grace_period of %s", time.Duration(n.StopSeconds)*time.Second, services[i].Spec.Name,
			state.StopGrace(&services[i].Spec.TaskTemplate))
		p.Command = "meshswarm doctor " + n.ID
		found = append(found, p)
	}
	return found
}

// rebootProblems finds the nodes that `node reboot` has drained. One that was killed leaves its node so.
func rebootProblems(nodes []swarm.Node) (found []Problem) {
	for _, n := range nodes {
		if state.IsDrainedForReboot(&n.Spec) {
			p := nodeWarning(nodes, n.ID, CodeNodeInactive, "reboot")
			p.Severity, p.Text = Info, "is drained for a reboot: if that command has ended, run it again"
			p.Command = "meshswarm node reboot " + n.ID
			found = append(found, p)
		}
	}
	return found
}
