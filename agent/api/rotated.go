package api

import (
	"context"

	"github.com/meshswarm/meshswarm/state"
)

// WasRotated reports whether the swarm remembers that a rotation has replaced this content of a stack's secret or
// config.
func (c Client) WasRotated(ctx context.Context, name state.ContentName, data []byte) (bool, error) {
	request := RouteRotated.For(name.Stack, "kind", string(name.Kind), "of", name.Name)
	answer, err := call[SecretComparison](ctx, c, request, data)
	return answer.Same, err
}
