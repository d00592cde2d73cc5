package agent

import (
	"context"
	"fmt"
	"time"

	"github.com/docker/docker/client"
)

const engineTimeout = 10 * time.Second

// checkEngine returns an error if no engine answers. That error fails a node's first start, because the address is
// wrong or there is no engine. On later starts, the node waits for the engine instead.
func checkEngine(ctx context.Context, engine *client.Client) error {
	asked, cancel := context.WithTimeout(ctx, engineTimeout)
	defer cancel()
	if _, err := engine.Ping(asked); err != nil {
		if ctx.Err() != nil { // not the engine's fault
			return context.Cause(ctx)
		}
		// Not %w: the command line would mistake the Docker client's error for that of a meshswarm node that does not
		// answer.
		return fmt.Errorf("no container engine answers at %s: %v: start one, or name another with --docker-host; "+
			"or use --runtime builtin, which needs none; `meshswarm doctor` says how", engine.DaemonHost(), err)
	}
	return nil
}
