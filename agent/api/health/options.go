package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// optionProblems warns of a service whose tasks run without some of their options (state.EffectiveSpec), or with lower
// ulimits than they ask for. It names the first such node.
func optionProblems(s *swarm.Service, tasks []*swarm.Task, nodes map[string]*swarm.NodeDescription) (all []Problem) {
	var texts, ulimits []reason.Message
	for _, t := range tasks {
		d := nodes[t.NodeID]
		if d == nil || t.Status.State != swarm.TaskStateRunning {
			continue
		}
		node := cmp.Or(d.Hostname, t.NodeID)
		if _, ignored := state.EffectiveSpec(t.Spec, d); len(ignored) > 0 {
			engine, remedy := state.ExplainIgnored(ignored)
			texts = append(texts, reason.Sprintf("runs without %s, which %s of %s does not support: %s",
				reason.Private(strings.Join(ignored, ", ")), engine, node, reason.Private(remedy)))
		}
		var lowered []string
		for _, o := range state.LoweredUlimits(&t.Spec, d) {
			lowered = append(lowered, fmt.Sprint(o.Name, "=", o.Most))
		}
		if len(lowered) > 0 {
			ulimits = append(ulimits, reason.Sprintf("runs with the ulimit %s, the most that node %s allows: "+
				"lower the service's ulimit, or raise the node's own limit", strings.Join(lowered, ", "), node))
		}
	}
	byText := func(a, b reason.Message) int { return cmp.Compare(a.String(), b.String()) }
	warn := func(topic string, texts []reason.Message) {
		if len(texts) > 0 {
			p := Problem{
				Severity: Warning, Kind: KindService, ID: s.ID, Name: s.Spec.Name, Topic: topic,
				Command: "meshswarm service inspect " + s.Spec.Name,
				Code:    CodeOptionIgnored,
			}
			p.setText(slices.MinFunc(texts, byText))
			all = append(all, p)
		}
	}
	warn("ignored options", texts)
	warn("ulimits", ulimits)
	return all
}
