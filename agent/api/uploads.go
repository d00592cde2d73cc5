package api

import (
	"context"
	"fmt"
	"io"

	"github.com/meshswarm/meshswarm/agent/api/delta"
)

// UploadIndex returns the index of what the node has of an upload, which may be nothing. If it succeeds, the node takes
// a delta as the body of POST /build and POST /images/load.
func (c Client) UploadIndex(ctx context.Context, key delta.Key) (delta.Index, error) {
	response, err := c.do(ctx, RouteUploadIndex.Request("stack", key.Stack, "name", key.Name), nil)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()

	data, err := io.ReadAll(io.LimitReader(response.Body, delta.MaxIndex+1))
	if err != nil {
		return nil, fmt.Errorf("read the node's answer: %w", err)
	}
	return delta.ParseIndex(data)
}
