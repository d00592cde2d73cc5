package sched

import (
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// rank returns a node's rank for a new task. A node that would ignore some of the task's options is chosen last, like
// one with many failures.
func (i *revisionInfo) rank(n *nodeInfo, at time.Time) nodeRank {
	r := n.rank(revisionKey{i.ServiceID, i.SpecVersion}, at)
	if i.mayBeIgnored && ignores(&n.node.Description, i.Spec) {
		r.failures += maxFailures
	}
	if s := i.of.service; s != nil && s.Sleep.Phase == state.SleepWaking {
		r.hasRoom = s.Sleep.Node == n.id
	}
	return r
}

// rank describes how well a node suits another task of a revision. A few failures do not matter, but many do.
func (n *nodeInfo) rank(k revisionKey, at time.Time) nodeRank {
	f := 0
	if len(n.failures) > 0 {
		f = n.recentFailures(k, at)
		if f < maxFailures {
			f = 0
		}
	}
	return nodeRank{id: n.id, node: n, failures: f, same: n.by[k.service], active: n.active}
}

// gVisorNode has the runtime that supports the fewest options.
var gVisorNode = swarm.NodeDescription{
	Engine: swarm.EngineDescription{Plugins: append(state.Runtime{Name: state.GVisor}.Plugins(),
		state.NoLimit(state.LimitSwap), state.NoLimit(state.LimitSwappiness), state.NoLimit(state.LimitUlimits))},
}

// ignores reports whether a node's engine would ignore some options of a spec.
func ignores(d *swarm.NodeDescription, spec swarm.TaskSpec) bool {
	_, ignored := state.EffectiveSpec(spec, d)
	return len(ignored) > 0
}

// nodeRank orders nodes for one revision: few recent failures, few tasks of the service, the node with room for a
// stack that wakes up, few tasks at all, then by ID.
type nodeRank struct {
	id                     string
	failures, same, active int
	node                   *nodeInfo
	hasRoom                bool // it is the service's state.Sleep.Node
	// for scaling down: when the service's volume was created there, so that the oldest data stays
	volume int64
}

func (x *nodeRank) before(y *nodeRank) bool {
	switch {
	case x.failures != y.failures:
		return x.failures < y.failures
	case x.same != y.same:
		return x.same < y.same
	case x.volume != y.volume:
		return x.volume < y.volume
	case x.hasRoom != y.hasRoom:
		return x.hasRoom
	case x.active != y.active:
		return x.active < y.active
	}
	return x.id < y.id
}
