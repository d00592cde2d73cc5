package api

import (
	"context"
	"net/http"

	"github.com/meshswarm/meshswarm/state"
)

// PathRotated is the route of WasRotated. Its parameters are kind and of, and its body is the content.
const PathRotated = "/meshswarm/stacks/{name}/rotated"

// WasRotated reports whether the swarm remembers that a rotation has replaced this content of a stack's secret or
// config.
func (c Client) WasRotated(ctx context.Context, name state.ContentName, data []byte) (bool, error) {
	path := Path(PathRotated, name.Stack, "kind", string(name.Kind), "of", name.Name)
	answer, err := call[SecretComparison](ctx, c, http.MethodPost, path, data)
	return answer.Same, err
}
