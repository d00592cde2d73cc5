package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
)

// doctorTimeout is longer than the checks of `meshswarm doctor` may take.
const doctorTimeout = 30 * time.Second

// doctor returns the function for api.Config.Doctor, or nil if the node has no parent process, because its binary may
// then not be meshswarm. The function runs `meshswarm doctor` as a child of the node, so the checks see the node's
// account and limits, and can be killed if they hang. Requests run one at a time.
func (d *daemon) doctor() func(context.Context) ([]api.Finding, error) {
	if d.cfg.Parent == nil {
		return nil
	}
	turn := make(chan struct{}, 1)
	return func(ctx context.Context) (found []api.Finding, err error) {
		select {
		case turn <- struct{}{}:
			defer func() { <-turn }()
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		ctx, cancel := context.WithTimeout(ctx, doctorTimeout)
		defer cancel()
		cmd := exec.CommandContext(ctx, "/proc/self/exe", "--host", "unix://"+d.cfg.Socket, "doctor", "--format=json",
			"--data-dir="+d.cfg.DataDir)
		cmd.Args[0], cmd.WaitDelay = "meshswarm", time.Second
		out, err := cmd.Output()
		if notJSON := json.Unmarshal(out, &found); notJSON != nil { // failed checks also exit with an error
			return nil, fmt.Errorf("run the node's checks: %w", cmp.Or(ctx.Err(), err, notJSON))
		}
		return found, nil
	}
}
