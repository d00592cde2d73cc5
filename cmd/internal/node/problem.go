package node

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"
)

// Problem is why a node gets no tasks, or not at the moment; "" if it gets them.
func (r *Row) Problem() string { return r.n.Status.Message }

// anyProblem reports whether node ls needs the column for problems.
func anyProblem(nodes []swarm.Node) bool {
	return slices.ContainsFunc(nodes, func(n swarm.Node) bool { return n.Status.Message != "" })
}
