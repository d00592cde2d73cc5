package state

import (
	"fmt"
	"slices"
	"strings"
)

// MaxUnreached is how many nodes a node names in Node.Unreached.
const MaxUnreached = 32

// Unreached returns a sentence for each node that is up, and to which other nodes that are up have no path in the mesh,
// by its ID.
func Unreached(nodes []*Node) map[string]string {
	from := map[string][]string{}
	for _, n := range nodes {
		for _, id := range n.Unreached {
			if n.Answers() {
				from[id] = append(from[id], n.Name())
			}
		}
	}
	const named = 3
	out := map[string]string{}
	for _, n := range nodes {
		names := from[n.ID]
		if len(names) == 0 || !n.Answers() {
			continue
		}
		slices.Sort(names)
		list := strings.Join(names[:min(len(names), named)], ", ")
		if len(names) > named {
			list += fmt.Sprintf(" and %d more", len(names)-named)
		}
		out[n.ID] = fmt.Sprintf("%s cannot reach %s: clients there get other replicas, if there are any; "+
			"see `meshswarm doctor network`", list, n.Name())
	}
	return out
}
