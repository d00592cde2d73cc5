package main

import (
	"context"
	"fmt"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent"
)

// interactive reports whether the output is a terminal. The output of a node that a service manager starts goes into a
// log.
func (p *program) interactive() bool {
	return isTerminal(p.out)
}

// noLeader describes a node that has resumed and found no leader.
const noLeader = "no leader of its swarm answers: its tasks keep running, and nothing can be changed until a " +
	"majority of the managers is up and reachable (see `meshswarm doctor`)"

// engineUsed is a line that says where the node's containers run; empty if that is not known.
func engineUsed(info nodeInfo) string {
	text := "\nIts containers run on the engine at " + info.Engine
	switch info.Engine {
	case "":
		return ""
	case agent.RuntimeBuiltin:
		text = fmt.Sprintf("\nIts containers run on the built-in engine, with %s (%s)", runtimeWords(info.OCIRuntime),
			info.RuntimeWhy)
	}
	if info.RuntimeLimits != "" {
		text += ".\n" + info.RuntimeLimits
	}
	return text + "."
}

// greet prints what the user needs next, with or without the join tokens.
func (p *program) greet(ctx context.Context, info nodeInfo, tokens bool) {
	defer fmt.Fprint(p.err, info.Overlaps)
	if info.StartError != "" { // last, where it is seen
		defer fmt.Fprintf(p.err, "WARNING: no container can start here, so the node gets no tasks: %s.\n"+
			"`meshswarm doctor` says what to do.\n\n", info.StartError)
	}
	if info.Problem != "" {
		fmt.Fprintf(p.err, "Node %s runs, but %s\n", info.NodeID, info.Problem)
		return
	}
	if info.Alone {
		fmt.Fprintf(p.err, "Node %s runs, but %s\n", info.NodeID, noLeader)
		return
	}
	socket := "unix://" + info.Socket
	flag := ""
	if info.Socket != defaultSocket() {
		flag = "-H " + shellWord(socket) + " "
	}
	if info.State == swarm.LocalNodeStateLocked {
		fmt.Fprintf(p.out, "The node runs and is locked: it does no work in its swarm until it has the swarm's "+
			"unlock key.\n\n    meshswarm %sswarm unlock\n\n", flag)
		return
	}
	if info.State == swarm.LocalNodeStateInactive {
		fmt.Fprintf(p.out, "The node runs and is not part of a swarm.%s\n\nTo create one, or to join one:\n\n"+
			"    meshswarm %sswarm init\n    meshswarm %sswarm join --token TOKEN HOST:PORT\n\n",
			engineUsed(info), flag, flag)
		p.greetDocker(socket)
		return
	}
	how := "joined"
	switch {
	case info.Created:
		how = "created"
	case info.Resumed:
		how = "is back in"
	}
	role := "worker"
	if info.Manager {
		role = "manager"
	}
	fmt.Fprintf(p.out, "Node %s %s swarm %s as %s (%s).%s\n\n", info.NodeID, how, info.SwarmID, role, info.AdvertiseAddr,
		engineUsed(info))
	if info.Manager {
		p.greetManager(ctx, socket, flag, tokens)
	}
	p.greetDocker(socket)
}

func (p *program) greetDocker(socket string) {
	fmt.Fprintf(p.out, "To use the docker command on this node:\n\n    export DOCKER_HOST=%s\n\n", shellWord(socket))
}

func (p *program) greetManager(ctx context.Context, socket, flag string, tokens bool) {
	node, err := dialHost(socket)
	if err != nil {
		fmt.Fprintln(p.err, p.describeError(err))
		return
	}
	defer node.Close()
	var join joinInfo
	if tokens {
		join, err = readJoinInfo(ctx, node)
	}
	if tokens && err == nil {
		join.print(p.out, "worker")
		join.print(p.out, "manager")
	} else {
		fmt.Fprintf(p.out, "How another machine joins: meshswarm %sjoin-token worker|manager\n\n", flag)
	}
	fmt.Fprintf(p.out, "To deploy:\n\n    meshswarm %sservice create --name web --replicas 3 --publish 8080:80 "+
		"nginx\n    meshswarm %sservice ps web\n\n", flag, flag)
}
