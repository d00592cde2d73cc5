package sched

import (
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/devices"
	"github.com/meshswarm/meshswarm/state/reason"
)

// A task runs only on a node that has its devices, and can open them. Nodes report devices like the sources of bind
// mounts, so they are part of the bindRule, with or without state.HabitBinds. Tasks share a device, so it reserves
// nothing.

func neededDevices(r *revisionInfo) (needs []bindNeed) {
	for _, d := range devices.Of(&r.Spec) {
		needs = append(needs, bindNeed{path: d.Question(), device: d.Describe()})
	}
	return needs
}

// paths and devices return the two parts of needed.
func (r *bindRule) paths() []bindNeed   { return r.needed[:r.firstDevice()] }
func (r *bindRule) devices() []bindNeed { return r.needed[r.firstDevice():] }

func (r *bindRule) firstDevice() int {
	if i := slices.IndexFunc(r.needed, func(need bindNeed) bool { return need.device != "" }); i >= 0 {
		return i
	}
	return len(r.needed)
}

func devicesFilter() filter {
	lacked := func(j *filterRun, n *nodeInfo) uint64 {
		needs := j.r.bindRule.devices()
		return mask(len(needs), func(i int) bool { return n.node.BindSources[needs[i].path] != state.SourcePresent })
	}
	return filter{
		name: "devices",
		asks: func(r *revisionInfo) bool { return len(r.bindRule.devices()) > 0 },
		fits: func(j *filterRun, n *nodeInfo) bool { return lacked(j, n) == 0 },
		text: on("device not available"),
		reasons: &filterReasons{
			parts: func(r *revisionInfo) (parts []reason.Message) {
				for _, need := range r.bindRule.devices() {
					parts = append(parts, reason.Private(need.device))
				}
				return parts
			},
			lacks: lacked,
		},
		why: whyNoDevice,
	}
}

// lacksDevice reports whether a node lacks a device altogether, and not only the right to open it.
func (j *filterRun) lacksDevice(n *nodeInfo) bool {
	return slices.ContainsFunc(j.r.bindRule.devices(), func(need bindNeed) bool {
		return n.node.BindSources[need.path] == state.SourceMissing
	})
}

func whyNoDevice(j *filterRun, n *nodeInfo) reason.Message {
	var texts []string
	for _, need := range j.r.bindRule.devices() {
		switch n.node.BindSources[need.path] {
		case "":
			texts = append(texts, "has not yet looked for "+need.device)
		case state.SourceMissing:
			texts = append(texts, "lacks "+need.device)
		case state.SourceDoubtful:
			texts = append(texts, "cannot give "+need.device+" to a task (its log says why)")
		}
	}
	return reason.Private(strings.Join(texts, ", "))
}
