package health

import (
	"maps"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/jsonfile"
	"github.com/meshswarm/meshswarm/state/reason"
)

// damageProblems reports the damaged records and images that the built-in engines of nodes have found.
func damageProblems(nodes []swarm.Node) (found []Problem) {
	for i, n := range nodes {
		labels := n.Description.Engine.Labels
		for _, key := range slices.Sorted(maps.Keys(labels)) {
			if strings.HasPrefix(key, jsonfile.DamagedLabel) {
				p := nodeWarning(nodes[i:], n.ID, CodeDamaged, key)
				p.Text, p.Command = labels[key], "meshswarm node logs "+n.ID
				p.outline = "has a damaged image " + reason.Hidden
				if strings.HasSuffix(key, jsonfile.Damaged) {
					p.outline = "has set aside a damaged record " + reason.Hidden
				}
				found = append(found, p)
			}
		}
	}
	return found
}
