package api

import (
	"context"
	"io"
	"net/http"
	"net/url"
)

// The routes that search the logs on the nodes. agent/logs has their parameters and their stream.
const (
	PathLogs      = "/meshswarm/logs"
	PathStackLogs = "/meshswarm/stacks/{name}/logs"
	// PathNodeLogs is only served to managers, through the mesh. It also takes "stack" and "stack-id".
	PathNodeLogs = PathNode + "/logs"
)

// The values of NodeStats.LogsNotKept.
const (
	LogsDiskFull    = "full"
	LogsWriteFailed = "failed"
)

// Logs searches the logs of a stack, or with "" those of all services. The caller closes the stream.
func (c Client) Logs(ctx context.Context, stack string, query url.Values) (io.ReadCloser, error) {
	path := PathLogs
	if stack != "" {
		path = Path(PathStackLogs, stack)
	}
	return c.Open(ctx, http.MethodGet, path+"?"+query.Encode(), nil)
}
