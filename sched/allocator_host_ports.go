package sched

import (
	"hash/fnv"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state/reason"
)

// firstOpen is the first port for host-mode ports that are published without a number. Ingress ports are chosen from
// the lower end of the same range, so that the two rarely conflict.
const firstOpen = firstDynamic + 1000

// choosePorts chooses a number for each host-mode port that is published without one: a port that is free on the node,
// and not published on all nodes. The search starts at a number that depends on the task, so that the replacement of a
// task that has lost its port to another program tries other ones.
func (a *allocator) choosePorts(task string, n *nodeInfo, r *revisionInfo) ([]uint32, error) {
	h := fnv.New32a()
	h.Write([]byte(task))
	const width = lastDynamic - firstOpen + 1
	start := h.Sum32() % width
	out := make([]uint32, 0, len(r.openPorts))
	tried := map[swarm.PortConfigProtocol]uint32{}
next:
	for _, proto := range r.openPorts {
		for tried[proto] < width {
			k := portKey{proto, firstOpen + (start+tried[proto])%width}
			tried[proto]++
			if !n.hasPort(k) && a.b.ports[k] == "" {
				out = append(out, k.port)
				continue next
			}
		}
		return nil, reason.Errorf("no %s port from %d to %d is free on node %s: choose the published port yourself",
			proto, firstOpen, lastDynamic, n.id)
	}
	return out, nil
}

// hostPort reports whether any task uses a port in host mode.
func (a *allocator) hostPort(k portKey) bool {
	for _, n := range a.b.nodes {
		if n.ports[k] > 0 {
			return true
		}
	}
	return false
}
