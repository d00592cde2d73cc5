package deploy

import (
	"encoding/json"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// This file is for swarms without feature.LargeDeploys, whose leader has to fit a deploy into one log entry.

// MaxBytes limits what Size returns for a deploy that such a leader carries out.
const MaxBytes = 900 << 10

// Size estimates how much of a log entry a deploy needs: for its specs, for the present ones that it may have to
// restore, and for the update of its largest service.
func Size(d *state.Deploy, sw *Swarm) int {
	const perService = 600 // its steps, its change and its messages
	total, largest := 0, 0
	add := func(spec swarm.ServiceSpec) {
		text, _ := json.Marshal(spec) // plain data
		total += len(text)
		largest = max(largest, len(text))
	}
	for i, s := range d.Services {
		add(s.Spec)
		total += perService + 2*len(d.Run.Listed[i].Login)
	}
	for _, s := range sw.Services {
		add(s.Spec)
	}
	return total + 4*largest
}
