package health

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// keyProblems finds a swarm whose HTTPS would end with one node, although another one is up. It is only a note, since
// the workers may not be trusted with the keys.
func keyProblems(nodes []swarm.Node, services []swarm.Service) []Problem {
	var holders, others []Problem
	for _, n := range nodes {
		p := Problem{Severity: Info, Kind: KindNode, ID: n.ID, Name: n.Description.Hostname, Topic: "web keys"}
		p.Code = CodeSiteKeys
		if (&state.Node{Spec: n.Spec}).HoldsKeys() {
			holders = append(holders, p)
		} else if n.Status.State == swarm.NodeStateReady {
			others = append(others, p)
		}
	}
	if len(holders) != 1 || len(others) == 0 || !slices.ContainsFunc(services, func(s swarm.Service) bool {
		return slices.ContainsFunc(state.SitesOf(s.Spec.Labels), func(site sitespec.Site) bool { return !site.HTTP })
	}) {
		return nil
	}
	second := slices.MinFunc(others, func(a, b Problem) int { return naturalCompare(a.Name, b.Name) })
	holders[0].setText(reason.Public("is the only node with the sites' TLS keys, so HTTPS depends on it: share them " +
		"with a trusted worker"))
	holders[0].Command = "meshswarm node update --label-add " + state.LabelWebKeys + "=true " + nodeWord(nodes, second)
	return holders
}
