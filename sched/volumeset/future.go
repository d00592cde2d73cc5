package volumeset

import (
	"slices"

	"github.com/meshswarm/meshswarm/state"
)

// FutureHolders returns the nodes on which VOLUME or VOLUME@NODE gets snapshots once it has data, because a service
// asks for copies or the swarm's backup covers it. Each of them has the volume.
func (p *Planner) FutureHolders(ref string) (nodes []*state.Node) {
	p.indexReplicas()

	name, on := state.SplitVolumeRef(ref)
	for _, n := range p.View.Nodes() {
		isMeant := on == "" || on == n.ID || on == n.Name()
		if v := n.Volume(name); v != nil && isMeant && p.isCovered(v) {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// isCovered reports whether the data in a volume is meant to have snapshots.
func (p *Planner) isCovered(v *state.Volume) bool {
	hasBackup := p.storeID() != ""
	if s := p.View.ServiceByName(v.Service); s != nil && state.IsKept(v.Name) {
		return asks(s) || (hasBackup && p.backsUpKept(s))
	}
	return slices.ContainsFunc(p.mounters[v.Name], replicaAsks) || (hasBackup && p.wanted(v.Name))
}

// whyNoSet returns the error for users about VOLUME or VOLUME@NODE, which is in no set.
func (p *Planner) whyNoSet(ref string) error {
	const export = "`meshswarm volume export` saves any volume"
	name, _ := state.SplitVolumeRef(ref)
	nodes := p.FutureHolders(ref)
	hasData := func(n *state.Node) bool { return !n.Volume(name).Unchanged || !n.Answers() }

	switch {
	case len(nodes) == 0:
		return notFound("the swarm has no copies of a volume " + ref + ": the label " + state.LabelVolumeCopies +
			" of its service, or x-copies, switches them on; " + export)
	case slices.ContainsFunc(nodes, hasData):
		return notFound("volume " + ref + " has no snapshots yet, because its node has not begun with them: see " +
			"`meshswarm status`, and try again")
	}
	return notFound("volume " + ref + " gets snapshots only once a task has changed the files that it started with; " +
		export)
}
