package api

import (
	"context"

	"github.com/meshswarm/meshswarm/state"
)

// MaxCheck limits the body of a request for RouteNodeCheck, in bytes.
const MaxCheck = 1 << 20

// CheckNode asks a node, which may be "self", about the paths, volumes and images in check.
func (c Client) CheckNode(ctx context.Context, node string, check state.NodeCheck) (state.NodeFindings, error) {
	return call[state.NodeFindings](onlyReading(ctx), c, RouteNodeCheck.For(node), check)
}
