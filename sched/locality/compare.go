package locality

import (
	"fmt"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/state"
)

// OnAnswer, if a test has set it, gets each answer of Ties, and that of the former rules. The texts are equal if both
// require the same of the task.
var OnAnswer func(t *state.Task, formerly, now string)

func (m *Map) compare(r *Spec, t *state.Task, ties []Tie) {
	if OnAnswer == nil {
		return
	}

	var former []Tie
	for _, tie := range m.former.Ties(r.former, t) {
		same := Tie{Hold: tie.Hold, Loose: tie.Loose}
		for _, at := range tie.Places {
			same.Locations = append(same.Locations, Location(at))
		}
		former = append(former, same)
	}
	OnAnswer(t, requirement(former), requirement(ties))
}

// requirement describes the first tie that is not loose.
func requirement(ties []Tie) string {
	for _, tie := range ties {
		var nodes []string
		for _, at := range tie.Locations {
			nodes = append(nodes, at.Node.Name())
		}
		slices.Sort(nodes)

		switch {
		case !tie.Hold.Empty():
			return "waits"
		case !tie.Loose:
			return fmt.Sprint("on ", strings.Join(nodes, " or "))
		}
	}
	return "anywhere"
}
