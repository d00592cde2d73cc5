package command

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
)

// LostMajority says what to do when the managers have lost their majority.
const LostMajority = "start the other managers; if they are lost for good, run here: meshswarm swarm init " +
	"--force-new-cluster"

// IsManager reports whether a node is a manager, even one that cannot answer for its swarm.
func IsManager(ctx context.Context, node *client.Client) bool {
	ping, err := node.Ping(ctx)
	return err == nil && ping.SwarmStatus != nil && ping.SwarmStatus.ControlAvailable
}

// NodeID resolves "self" to the ID of the node that the command talks to, and returns other names unchanged.
func NodeID(ctx context.Context, node *client.Client, name string) (string, error) {
	if name != "self" {
		return name, nil
	}
	info, err := node.Info(ctx)
	if err != nil {
		return "", err
	}
	if info.Swarm.NodeID == "" {
		return "", errors.New("node ID not found in /info: this node is not part of a swarm")
	}
	return info.Swarm.NodeID, nil
}

// nodeRuntime says which runtime a node's built-in engine has, and why; "" for another engine.
func nodeRuntime(d swarm.NodeDescription) string {
	r := state.RuntimeOf(&d)
	text := r.Name
	if r.Why != "" {
		text += " (" + r.Why + ")"
	}
	if r.WithoutNamespaces() {
		text += "; isolates less than gVisor with namespaces"
	} else if r.Name != "" && !r.CanGVisor {
		text += "; cannot run gVisor"
	}
	return text
}

// DriverName returns a driver's name, or "" for nil.
func DriverName(d *swarm.Driver) string { return pointer.Value(d).Name }

// ControlPort is the default port at which managers accept nodes.
const ControlPort = "2377"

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
