package command

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
)

// JoinInfo is what another machine needs to join the swarm.
type JoinInfo struct {
	Addr   string
	tokens swarm.JoinTokens
}

// ReadJoinInfo asks a manager for its address and the tokens.
func ReadJoinInfo(ctx context.Context, node *client.Client) (JoinInfo, error) {
	cluster, err := node.SwarmInspect(ctx)
	if err != nil {
		return JoinInfo{}, err
	}
	info, err := node.Info(ctx)
	if err != nil {
		return JoinInfo{}, err
	}
	self, _, err := node.NodeInspectWithRaw(ctx, info.Swarm.NodeID)
	if err != nil {
		return JoinInfo{}, err
	}
	if self.ManagerStatus == nil {
		return JoinInfo{}, errors.New("no join token on a worker: ask a manager")
	}
	return JoinInfo{Addr: self.ManagerStatus.Addr, tokens: cluster.JoinTokens}, nil
}

// Token returns the token for "worker" or "manager".
func (j JoinInfo) Token(role string) string {
	if role == "manager" {
		return j.tokens.Manager
	}
	return j.tokens.Worker
}

// Print prints the command that joins the swarm in a role.
func (j JoinInfo) Print(out io.Writer, role string) {
	fmt.Fprintf(out, "To add a %s to this swarm, run the following command on its machine:\n\n    meshswarm up "+
		"--detach --join %s --token %s\n\n",
		role, j.Addr, j.Token(role))
}
