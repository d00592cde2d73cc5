package swarmtest

import "github.com/meshswarm/meshswarm/agent/node/leave"

// Shutdown runs `meshswarm down`, and then powers the machine off. It returns the command's warning.
func (n *Node) Shutdown() error {
	n.note("the user stops the node")
	a := n.agent.Load()
	leaver := leave.Leaver{
		Settings:        a.settings,
		Assignments:     a.assignments,
		Worker:          a.worker,
		Sets:            a.volumes,
		Cluster:         a.supervisor.Cluster,
		Connected:       a.connected.Load,
		InEffect:        a.session.WaitForIndex,
		AnnounceLeaving: a.facts.Leave,
		Ping:            n.engine.call,
		End:             func(error) { n.Kill() },
	}
	const reachable = false // the node asks to be given up
	n.swarm.observer.setReachable(n.ID, reachable)
	warning := leaver.Down(n.swarm.Context(), leave.Unhurried)
	n.awaitEnd()
	a.volumes.Stopped()
	n.PowerOff()
	return warning
}
