package node

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// nodeVersion is the version of meshswarm that a node runs, for people. newest is the highest level among the nodes.
func nodeVersion(n swarm.Node, newest int) string {
	program := state.ProgramOf(n.Description)
	switch {
	case program.Version == "":
		return "older"
	case program.Level < newest:
		return program.Version + " (older)"
	}
	return program.Version
}

// NewestLevel returns the highest feature level among the nodes.
func NewestLevel(nodes []swarm.Node) (newest int) {
	for _, n := range nodes {
		newest = max(newest, state.ProgramOf(n.Description).Level)
	}
	return newest
}

// SameVersion reports whether all nodes run the same version.
func SameVersion(nodes []swarm.Node) bool {
	newest := NewestLevel(nodes)
	return !slices.ContainsFunc(nodes,
		func(n swarm.Node) bool { return nodeVersion(n, newest) != nodeVersion(nodes[0], newest) })
}
