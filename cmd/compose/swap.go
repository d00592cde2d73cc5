package compose

import (
	"strconv"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// swapLabels returns the labels for memswap_limit and mem_swappiness. A limit that Docker would refuse gets a note,
// because `docker stack deploy` ignores the key. r may be nil.
func (l *load) swapLabels(name string, s *types.ServiceConfig, r *swarm.ResourceRequirements) map[string]string {
	labels := map[string]string{}
	var memory int64
	if r != nil && r.Limits != nil {
		memory = r.Limits.MemoryBytes
	}
	switch both := int64(s.MemSwapLimit); { // memory and swap space together
	case both == 0, both == -1 && memory == 0:
	case both == -1:
		labels[state.LabelSwap] = "-1"
	case memory == 0 || both < memory:
		l.noteAbout([]string{"services", name, "memswap_limit"},
			"memswap_limit has no effect: it needs a mem_limit, and includes that amount")
	default:
		labels[state.LabelSwap] = strconv.FormatInt(both-memory, 10)
	}
	services, _ := l.model["services"].(map[string]any)
	written, _ := services[name].(map[string]any) // the type does not tell 0 from no value
	if n := int64(s.MemSwappiness); written["mem_swappiness"] != nil && n != -1 {
		labels[state.LabelSwappiness] = strconv.FormatInt(n, 10)
	}
	if len(labels) == 0 {
		return nil
	}
	return labels
}
