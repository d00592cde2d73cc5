package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime/debug"
	"slices"
	"syscall"

	"github.com/moby/term"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/access"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/completion"
	"github.com/meshswarm/meshswarm/cmd/internal/contexts"
	"github.com/meshswarm/meshswarm/cmd/internal/dashboard"
	"github.com/meshswarm/meshswarm/cmd/internal/image"
	"github.com/meshswarm/meshswarm/cmd/internal/manpage"
	"github.com/meshswarm/meshswarm/cmd/internal/network"
	"github.com/meshswarm/meshswarm/cmd/internal/node"
	"github.com/meshswarm/meshswarm/cmd/internal/notify"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/cmd/internal/proxy"
	"github.com/meshswarm/meshswarm/cmd/internal/secret"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
	"github.com/meshswarm/meshswarm/cmd/internal/stack"
	"github.com/meshswarm/meshswarm/cmd/internal/status"
	"github.com/meshswarm/meshswarm/cmd/internal/swarm"
	"github.com/meshswarm/meshswarm/cmd/internal/system"
	"github.com/meshswarm/meshswarm/cmd/internal/upgrade"
	"github.com/meshswarm/meshswarm/cmd/internal/volume"
	"github.com/meshswarm/meshswarm/cmd/internal/web"
)

// commandGCPercent lets the heap reach 8 MB before the first garbage collection, so that short commands need none.
const commandGCPercent = 200

func main() {
	setGCPercent(commandGCPercent)
	os.Exit(run(os.Args, runNode))
}

// setGCPercent tunes the garbage collector, unless the user has.
func setGCPercent(percent int) {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(percent)
	}
}

// run executes a command line and returns the exit code. runs is the function with which `up` runs the node.
func run(args []string, runs nodeFunc) int {
	command.Version = buildVersion()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	// A second signal kills the process.
	context.AfterFunc(ctx, stop)

	term.StdStreams() // makes a Windows console interpret escape sequences
	p := &command.Program{
		In:       os.Stdin,
		Out:      output.ForTerminal(os.Stdout),
		Err:      output.ForTerminal(os.Stderr),
		Commands: commands(runs),
		Laptop:   laptop,
	}
	err := p.Run(ctx, args)
	if err == nil {
		return 0
	}
	if msg := p.DescribeError(err); msg != "" {
		fmt.Fprintln(p.Err, msg)
	}
	if status, ok := errors.AsType[*command.StatusError](err); ok {
		return status.Code
	}
	return 1
}

// commands lists the commands in the order of the help. runs is the function with which `up` runs the node.
func commands(runs nodeFunc) func(*command.Program) []*cli.Command {
	return func(p *command.Program) []*cli.Command {
		here := localCommands(p, runs)
		everyday := helpGroup("Everyday",
			stack.DeployCommand(p, "deploy"), status.Command(p), service.PsAllCommand(p), service.SearchLogsCommand(p),
			service.ExecCommand(p), service.RunCommand(p, stack.NewProfiles(p)), service.CopyCommand(p),
			service.ScaleCommand(p), dashboard.Command(p))
		applications := helpGroup("Application",
			stack.Command(p), service.Command(p), web.Command(p), volume.Command(p),
			secret.Command(p, &secret.Secrets), secret.Command(p, &secret.Configs),
			network.Command(p), proxy.Command(p),
			image.BuildCommand(p), image.Command(p), image.LoginCommand(p), image.LogoutCommand(p))
		wholeSwarm := helpGroup("Swarm",
			node.Command(p), swarm.JoinTokenCommand(p), swarm.Command(p), system.Command(p), contexts.Command(p),
			access.Command(p), notify.Command(p), swarm.BackupCommand(p), here("restore"), upgrade.Command(p))
		machine := helpGroup("Machine",
			here("up"), here("down"), here("boot"), here("leave"), here("doctor"), here("support-bundle"), here("lab"),
			p.VersionCommand(handover), completion.Command(p), manpage.Command(p), here("uninstall"))
		hidden := []*cli.Command{completion.CompleteCommand(p), p.DialStdioCommand(), here("enroll")}
		return slices.Concat(everyday, applications, wholeSwarm, machine, hidden)
	}
}

// helpGroup puts commands under one heading of the help.
func helpGroup(name string, commands ...*cli.Command) []*cli.Command {
	for _, c := range commands {
		c.Category = name
	}
	return commands
}
