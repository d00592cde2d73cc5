package swarm

import (
	"context"
	"errors"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

// initSwarm creates or repairs a swarm. If a repair would drop changes, it asks the user. Without a terminal it returns
// the node's refusal, which says how to confirm.
func initSwarm(ctx context.Context, p *command.Program, node *client.Client, req swarm.InitRequest) (string, error) {
	id, refusal := node.SwarmInit(ctx, req)
	if !req.ForceNewCluster || !errdefs.IsConflict(refusal) || !p.Attended() {
		return id, refusal
	}
	yes, err := p.Confirm("WARNING: " + strings.TrimPrefix(refusal.Error(), "Error response from daemon: "))
	if err != nil {
		return "", err
	}
	if !yes {
		return "", errors.New("the swarm was not repaired")
	}
	return node.SwarmInit(ctx, acceptingLoss(req))
}

// acceptingLoss returns the request with the user's consent to drop changes.
func acceptingLoss(req swarm.InitRequest) swarm.InitRequest {
	req.Spec.Labels = map[string]string{api.LabelAcceptLoss: "true"} // a repair ignores the rest of the spec
	return req
}
