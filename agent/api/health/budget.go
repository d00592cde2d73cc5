package health

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/budget"
)

// budgetProblems finds the nodes that refuse or drop traffic for lack of room.
func budgetProblems(nodes []swarm.Node, services []swarm.Service, stats []api.NodeStats) (found []Problem) {
	for _, n := range stats {
		for _, s := range n.Shortages {
			p := nodeWarning(nodes, n.ID, CodeTrafficBudget, "traffic budget")
			p.Text = shortageText(s, serviceWords(services, s.Service), size(n.TrafficBudget.Size))
			p.Command = "meshswarm node logs " + nodeWord(nodes, p)
			found = append(found, p)
		}
	}
	return found
}

// serviceWords returns " of service NAME", or "" if there is no service with the ID.
func serviceWords(services []swarm.Service, id string) string {
	i := slices.IndexFunc(services, func(s swarm.Service) bool { return s.ID == id })
	if i < 0 {
		return ""
	}
	return " of service " + services[i].Spec.Name
}

// shortageText has no counts, so that a problem stays the same while it lasts.
func shortageText(s api.Shortage, ofService, budgetSize string) string {
	refused := "has refused connections or requests" + ofService + " within the last minute"
	switch budget.Cause(s.Cause) {
	case budget.NoFiles:
		return refused + ", because it has too few file descriptors: raise its hard limit (ulimit -Hn, or " +
			"LimitNOFILE in its unit) and restart it"
	case budget.ClientShare:
		return fmt.Sprintf("%s, because one client uses too much of its file descriptors or its memory budget for "+
			"traffic (%s): if its log names a client that you do not expect, block it in your firewall; otherwise "+
			"raise the limit on open files if the log shows few free ones, or add memory", refused, budgetSize)
	case budget.UDPFlows:
		return fmt.Sprintf("keeps ending UDP flows%s that are in use, to stay within its memory budget for traffic "+
			"(%s): add memory, or spread the clients over more nodes", ofService, budgetSize)
	case budget.UDPBurst:
		return "keeps dropping datagrams" + ofService + " that arrive faster than it passes them on: raise " +
			"net.core.rmem_max to 4194304 and restart it, or give it more processor time"
	case budget.Attempts:
		return "keeps dropping attempts" + ofService + " to connect to the outside, because too many get no answer: " +
			"check that the hosts it uses are up, and that no firewall drops its packets"
	case budget.NoPorts:
		return fmt.Sprintf("has run out of source ports for connections%s to %s within the last minute: make the "+
			"application reuse its connections, or widen net.ipv4.ip_local_port_range on the machine",
			ofService, cmp.Or(s.Destination, "the outside"))
	}
	return fmt.Sprintf("%s, to stay within its memory budget for traffic (%s): add memory, or spread the clients "+
		"over more nodes", refused, budgetSize)
}
