package api

import (
	"context"
	"io"
	"net/url"
)

// The values of NodeStats.LogsNotKept.
const (
	LogsDiskFull    = "full"
	LogsWriteFailed = "failed"
)

// Logs searches the logs of a stack, or with "" those of all services. The caller closes the stream.
func (c Client) Logs(ctx context.Context, stack string, query url.Values) (io.ReadCloser, error) {
	route := RouteLogs
	if stack != "" {
		route = RouteStackLogs
	}
	return c.Open(ctx, route.For(stack).withQuery(query), nil)
}
