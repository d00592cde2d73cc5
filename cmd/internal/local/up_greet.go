package local

import (
	"context"
	"fmt"
	"strings"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api/allowlist"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/state"
)

// interactive reports whether the output is a terminal. The output of a node that a service manager starts goes into a
// log.
func interactive(p *command.Program) bool {
	return output.IsTerminal(p.Out)
}

// NoLeader describes a node that has resumed and found no leader.
const NoLeader = "no leader of its swarm answers: nothing can be changed until a majority of the managers is " +
	"up and reachable (see `meshswarm doctor`)"

// engineUsed is a line that says where the node's containers run; empty if that is not known.
func engineUsed(info NodeInfo) string {
	text := "\nIts containers run on the engine at " + info.Engine
	switch {
	case info.Engine == "":
		return ""
	case info.Drained && info.StartError != "":
		return "\nIt is drained, and runs no tasks. No container could start here: " + info.StartError + "."
	case info.StartError != "": // startWarning says so
		return ""
	case info.Engine == config.RuntimeBuiltin:
		text = fmt.Sprintf("\nIts containers run on the built-in engine, with %s (%s)", RuntimeWords(info.OCIRuntime),
			info.RuntimeWhy)
	}
	if info.RuntimeLimits != "" {
		text += ".\n" + info.RuntimeLimits
	}
	return text + "."
}

// startWarning returns both remedies for a node that is meant to run tasks and cannot; otherwise "".
func startWarning(info NodeInfo) string {
	if info.StartError == "" || info.Drained {
		return ""
	}
	drain := "start it with `meshswarm up --availability drain`"
	if info.NodeID != "" {
		drain = "run `meshswarm node update --availability drain " + info.NodeID + "` on a manager"
	}
	return fmt.Sprintf("WARNING: no container can start here, so the node gets no tasks: %s.\n`meshswarm doctor` "+
		"says what to do. To use it as a manager or entry node without tasks, %s.\n\n", info.StartError, drain)
}

// unquotedLines removes the commands and output of tasks from each line of a text.
func unquotedLines(text string) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		lines[i] = allowlist.Unquoted(line)
	}
	return strings.Join(lines, "\n")
}

// greet prints what the user needs next, with or without the join tokens.
func greet(ctx context.Context, p *command.Program, info NodeInfo, dataDir string, tokens bool) {
	defer fmt.Fprint(p.Err, info.Overlaps)
	defer fmt.Fprint(p.Err, startWarning(info)) // last, where it is seen
	if info.Problem != "" {
		fmt.Fprintf(p.Err, "Node %s runs, but %s\n%s", info.NodeID, info.Problem, info.Waiting)
		return
	}
	if info.Alone {
		fmt.Fprintf(p.Err, "Node %s runs, but %s\n%s", info.NodeID, NoLeader, info.Waiting)
		return
	}
	defer greetNeighbours(ctx, p, info)
	defer greetNative(p, info, dataDir)
	socket := "unix://" + info.Socket
	flag := ""
	if info.Socket != command.DefaultSocket() {
		flag = "-H " + output.ShellWord(socket) + " "
	}
	if info.State == swarm.LocalNodeStateLocked {
		fmt.Fprintf(p.Out, "The node runs and is locked: it does no work in its swarm until it has the swarm's "+
			"unlock key.\n\n    meshswarm %sswarm unlock\n\n", flag)
		return
	}
	if info.State == swarm.LocalNodeStateInactive {
		fmt.Fprintf(p.Out, "The node runs and is not part of a swarm.%s\n\nTo create one, or to join one:\n\n"+
			"    meshswarm %sswarm init\n    meshswarm %sswarm join --token TOKEN HOST:PORT\n\n",
			engineUsed(info), flag, flag)
		greetDocker(p, socket)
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
	fmt.Fprintf(p.Out, "Node %s %s swarm %s as %s (%s).%s\n\n", info.NodeID, how, info.SwarmID, role,
		info.AdvertiseAddr,
		engineUsed(info))
	if info.Manager {
		greetManager(ctx, p, socket, flag, tokens)
	}
	greetDocker(p, socket)
}

func greetDocker(p *command.Program, socket string) {
	fmt.Fprintf(p.Out, "To use the docker command on this node:\n\n    export DOCKER_HOST=%s\n\n",
		output.ShellWord(socket))
}

// recoverySteps takes the flag that names the node.
const recoverySteps = `This swarm was restored from a backup. Add the machines that its services need, and then:

    meshswarm %[1]snode ls                 # until the lost nodes are Down
    meshswarm %[1]snode rm --force NODE... # the lost nodes
    meshswarm %[1]svolume restore --all
    meshswarm %[1]sswarm take-over         # not in a drill

`

// isRestored reports whether a manager's swarm is known to be from a backup, and has not taken over yet.
func isRestored(ctx context.Context, node *client.Client) bool {
	now, err := node.SwarmInspect(ctx)
	_, restored := now.Spec.Labels[state.LabelRestored]
	return err == nil && restored
}

func greetManager(ctx context.Context, p *command.Program, socket, flag string, tokens bool) {
	node, err := command.DialHost(socket)
	if err != nil {
		fmt.Fprintln(p.Err, p.DescribeError(err))
		return
	}
	defer node.Close()
	var join command.JoinInfo
	if tokens {
		join, err = command.ReadJoinInfo(ctx, node)
	}
	if tokens && err == nil {
		join.Print(p.Out, "worker")
		join.Print(p.Out, "manager")
	} else {
		fmt.Fprintf(p.Out, "To add another machine: meshswarm %sjoin-token worker|manager\n\n", flag)
	}
	if isRestored(ctx, node) {
		fmt.Fprintf(p.Out, recoverySteps, flag)
		return
	}
	fmt.Fprintf(p.Out, "To deploy:\n\n    meshswarm %sservice create --name web --replicas 3 --publish 8080:80 "+
		"nginx\n    meshswarm %sservice ps web\n\n", flag, flag)
}
