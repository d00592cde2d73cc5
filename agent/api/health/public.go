package health

import (
	"cmp"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/allowlist"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// Public returns the swarm's objects and problems without private details, for use outside the swarm. The problems are
// the same as those of Problems, but their texts are built only from the fields on the allowlist. A problem that cannot
// be found from those fields gets its outline.
func Public(s Swarm, now time.Time) (Swarm, []Problem) {
	listed := Swarm{
		Nodes:    allowlist.Copy(allowlist.Node, s.Nodes),
		Services: allowlist.Copy(allowlist.Service, s.Services),
		Tasks:    allowlist.Copy(allowlist.Task, s.Tasks),
		Runs:     allowlist.Copy(allowlist.Runs, s.Runs),
		Stats:    allowlist.Copy(allowlist.Stats, s.Stats),
	}
	for i, n := range listed.Stats.Nodes {
		listed.Stats.Nodes[i].Disks = api.DisksWithoutPaths(n.Disks)
	}
	type identity struct{ key, severity string }
	worded := map[identity][]Problem{}
	named := listed
	// These paths are in containers, and name a mount or a file of the project. Those of directories are on the nodes.
	named.Stats.Paths = slices.DeleteFunc(slices.Clone(s.Stats.Paths), func(p state.NodePath) bool {
		return p.Kind != state.PathConflict && p.Kind != state.PathFork
	})
	for _, p := range named.Problems(now) {
		id := identity{p.Key(), p.Severity}
		worded[id] = append(worded[id], p)
	}
	problems := s.Problems(now)
	for i, p := range problems {
		id := identity{p.Key(), p.Severity}
		if same := worded[id]; len(same) > 0 {
			problems[i], worded[id] = same[0], same[1:]
		} else {
			problems[i].Text = cmp.Or(p.outline, reason.Shown(reason.Foreign(p.Text)))
			problems[i].Command = "meshswarm status"
		}
	}
	return listed, problems
}
