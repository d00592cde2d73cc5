package sched

import (
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// engineFilter refuses the nodes whose engines lack an option of the revision.
func engineFilter() filter {
	lacked := func(j *filterRun, n *nodeInfo) uint64 {
		return mask(len(j.r.gaps), func(i int) bool { return j.r.gaps[i].In(&n.node.Description) })
	}
	return filter{
		name: "engine", asks: func(r *revisionInfo) bool { return len(r.gaps) > 0 },
		fits: func(j *filterRun, n *nodeInfo) bool { return lacked(j, n) == 0 },
		text: on("option not supported by the engine"),
		reasons: &filterReasons{
			parts: func(r *revisionInfo) []reason.Message { return markEach(reason.Public, optionsOf(r.gaps)...) },
			lacks: lacked,
		},
		why: func(j *filterRun, n *nodeInfo) reason.Message {
			isSupported := func(g state.MissingOption) bool { return !g.In(&n.node.Description) }
			gaps := slices.DeleteFunc(slices.Clone(j.r.gaps), isSupported)
			return reason.Public("its engine does not support " + strings.Join(optionsOf(gaps), " or "))
		},
	}
}

func optionsOf(gaps []state.MissingOption) (options []string) {
	for _, g := range gaps {
		options = append(options, g.Option())
	}
	return options
}
