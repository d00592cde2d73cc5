package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// optionProblems warns of a service whose tasks run without some of their options (state.EffectiveSpec). It names the
// first such node.
func optionProblems(s *swarm.Service, tasks []*swarm.Task, nodes map[string]*swarm.NodeDescription) []Problem {
	var texts []string
	for _, t := range tasks {
		d := nodes[t.NodeID]
		if d == nil || t.Status.State != swarm.TaskStateRunning {
			continue
		}
		if _, ignored := state.EffectiveSpec(t.Spec, d); len(ignored) > 0 {
			texts = append(texts, fmt.Sprintf("runs without %s, which the built-in engine of %s does not support",
				strings.Join(ignored, ", "), cmp.Or(d.Hostname, t.NodeID)))
		}
	}
	if len(texts) == 0 {
		return nil
	}
	return []Problem{{
		Severity: Warning, Kind: KindService, ID: s.ID, Name: s.Spec.Name, Topic: "ignored options",
		Text:    slices.Min(texts) + ": remove that from the service, or place the service on nodes with Docker",
		Command: "meshswarm service inspect " + s.Spec.Name,
	}}
}
