package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"time"

	"github.com/meshswarm/meshswarm/internal/ownapi"
)

// doctorTimeout is longer than the checks of `meshswarm doctor` may take.
const doctorTimeout = 30 * time.Second

// doctor returns api.Config.Doctor, or nil if this program is not meshswarm. The checks are those of the command, in a
// child of the node: so they see the node's account and limits, and one that hangs can be killed. Requests take turns.
func (d *daemon) doctor() func(context.Context) ([]ownapi.Finding, error) {
	if d.cfg.Parent == nil {
		return nil
	}
	turn := make(chan struct{}, 1)
	return func(ctx context.Context) (found []ownapi.Finding, err error) {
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
		if notJSON := json.Unmarshal(out, &found); notJSON != nil { // it also fails for what is broken
			return nil, fmt.Errorf("run the node's checks: %w", cmp.Or(ctx.Err(), err, notJSON))
		}
		return found, nil
	}
}
