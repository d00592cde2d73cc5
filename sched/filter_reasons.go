package sched

import (
	"fmt"
	"math/bits"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// filterReasons describes what refused nodes lack, so that a task's status says more than a number of nodes. It has no
// figures that change with every task, because the status of all waiting tasks would then be rewritten each time.
// Explain shows the figures.
type filterReasons struct {
	// parts are the requirements of a revision, each in a word or two.
	parts func(r *revisionInfo) []reason.Message
	// lacks has a bit for each of the parts that a node does not satisfy.
	lacks func(j *filterRun, n *nodeInfo) uint64
}

// refuse counts a refusal.
func (j *filterRun) refuse(filter int, n *nodeInfo) {
	j.refused[filter]++
	if s := pipeline[filter].reasons; j.explains && s != nil {
		j.lacked[filter] |= s.lacks(j, n)
	}
}

// lacking returns what the nodes lack that a filter has refused: ": 8GiB of memory, 2 GPU".
func (j *filterRun) lacking(filter int) reason.Message {
	if j.lacked[filter] == 0 {
		return reason.Message{}
	}
	parts := pipeline[filter].reasons.parts(j.r)
	var list []reason.Message
	for rest := j.lacked[filter]; rest != 0; rest &= rest - 1 {
		if i := bits.TrailingZeros64(rest); i < len(parts) {
			list = append(list, parts[i])
		}
	}
	return reason.Sprintf(": %s", reason.Join(list, ", "))
}

// markEach turns texts into messages with reason.Public or reason.Private.
func markEach(mark func(string) reason.Message, texts ...string) []reason.Message {
	messages := make([]reason.Message, len(texts))
	for i, text := range texts {
		messages[i] = mark(text)
	}
	return messages
}

// mask sets a bit for each i below n that is lacking. It ignores all beyond the first 64.
func mask(n int, lacking func(i int) bool) (m uint64) {
	for i := range min(n, 64) {
		if lacking(i) {
			m |= 1 << i
		}
	}
	return m
}

var availabilityReasons = &filterReasons{
	parts: func(*revisionInfo) []reason.Message {
		return markEach(reason.Public, "down", "leaving", "drained", "paused", "without a container engine")
	},
	lacks: func(_ *filterRun, n *nodeInfo) uint64 {
		switch s := n.node; {
		case s.WithoutTasks():
			return 1 << 2
		case disconnected(s):
			return 1 << 4
		case s.Status.State != swarm.NodeStateReady:
			return 1 << 0
		case s.Leaving:
			return 1 << 1
		case s.Spec.Availability == swarm.NodeAvailabilityDrain:
			return 1 << 2
		}
		return 1 << 3
	},
}

var resourceReasons = &filterReasons{
	parts: func(r *revisionInfo) []reason.Message {
		parts := markEach(reason.Public, cpuCount(r.cpu), memory(r.memory)+" of memory")
		for _, g := range r.generic {
			parts = append(parts, reason.Private(fmt.Sprintf("%d %s", g.amount, g.spelled)))
		}
		return parts
	},
	lacks: func(j *filterRun, n *nodeInfo) uint64 {
		has := &n.node.Description.Resources
		return mask(2+len(j.r.generic), func(i int) bool {
			switch i {
			case 0:
				return j.r.cpu > 0 && j.r.cpu > has.NanoCPUs-n.cpu
			case 1:
				return j.r.memory > 0 && j.r.memory > has.MemoryBytes-n.memory
			}
			g := j.r.generic[i-2]
			return n.generic.free(g.kind) < g.amount
		})
	},
}

var pluginReasons = &filterReasons{
	parts: func(r *revisionInfo) []reason.Message {
		var parts []reason.Message
		for _, d := range r.volumeDrivers {
			parts = append(parts, reason.Sprintf("volume driver %s", reason.Private(d)))
		}
		return append(parts, reason.Sprintf("log driver %s", reason.Private(r.logDriver)))
	},
	lacks: func(j *filterRun, n *nodeInfo) uint64 {
		return mask(len(j.r.volumeDrivers)+1, func(i int) bool {
			if i < len(j.r.volumeDrivers) {
				found, _ := findPlugin(n, "Volume", j.r.volumeDrivers[i])
				return !found
			}
			found, reports := findPlugin(n, "Log", j.r.logDriver)
			return j.r.logDriver != "" && !found && reports
		})
	},
}

var limitReasons = &filterReasons{
	parts: func(r *revisionInfo) (parts []reason.Message) {
		for _, l := range r.limits {
			parts = append(parts, reason.Public(string(l)))
		}
		return parts
	},
	lacks: func(j *filterRun, n *nodeInfo) uint64 {
		return mask(len(j.r.limits), func(i int) bool { return !state.CanLimit(&n.node.Description, j.r.limits[i]) })
	},
}

var constraintReasons = &filterReasons{
	parts: func(r *revisionInfo) []reason.Message { return markEach(reason.Private, r.constraints.Texts()...) },
	lacks: func(j *filterRun, n *nodeInfo) uint64 {
		return mask(j.r.constraints.Len(), func(i int) bool { return !j.r.constraints.Holds(i, n.node) })
	},
}

var platformReasons = &filterReasons{
	parts: func(r *revisionInfo) []reason.Message {
		return markEach(reason.Public, "the image is for "+platforms(r))
	},
	lacks: func(*filterRun, *nodeInfo) uint64 { return 1 },
}

var lowPortReasons = portReasons(func(n *nodeInfo, p portKey, _ bool) bool { return p.port < uint32(n.node.MinPort) })

var takenPortReasons = portReasons(func(n *nodeInfo, p portKey, inRange bool) bool {
	return n.ports[p] > 0 || (!inRange && n.hasPort(p))
})

// portReasons names the host-mode ports that nodes lack. A large range is one part.
func portReasons(lacks func(n *nodeInfo, p portKey, inRange bool) bool) *filterReasons {
	return &filterReasons{
		parts: func(r *revisionInfo) (parts []reason.Message) {
			for _, ports := range r.hostRanges {
				parts = append(parts, reason.Sprintf("%s/%s", ports.Published(), state.Protocol(ports.First)))
			}
			return parts
		},
		lacks: func(j *filterRun, n *nodeInfo) uint64 {
			return mask(len(j.r.hostRanges), func(i int) bool {
				r := j.r.hostRanges[i]
				for port := r.First.PublishedPort; port <= r.Last.PublishedPort; port++ {
					if lacks(n, portKey{state.Protocol(r.First), port}, r.Len() > 1) {
						return true
					}
				}
				return false
			})
		},
	}
}

func platforms(r *revisionInfo) string {
	var want []string
	for _, p := range r.platforms {
		want = append(want, p.OS+"/"+p.Architecture)
	}
	return strings.Join(want, ", ")
}

// because returns a colon and an error, or nothing if there is none.
func because(err reason.Message) reason.Message {
	if err.Empty() {
		return err
	}
	return reason.Sprintf(": %s", err)
}
