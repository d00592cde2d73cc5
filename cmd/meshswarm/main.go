package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/moby/term"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/access"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/completion"
	"github.com/meshswarm/meshswarm/cmd/internal/contexts"
	"github.com/meshswarm/meshswarm/cmd/internal/dashboard"
	"github.com/meshswarm/meshswarm/cmd/internal/image"
	"github.com/meshswarm/meshswarm/cmd/internal/manual"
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
	"github.com/meshswarm/meshswarm/cmd/internal/upgrade"
	"github.com/meshswarm/meshswarm/cmd/internal/volume"
	"github.com/meshswarm/meshswarm/cmd/internal/web"
)

func main() {
	os.Exit(run(os.Args, runNode))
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
		return []*cli.Command{
			here("up"), here("down"), here("leave"),
			swarm.JoinTokenCommand(p), swarm.Command(p), swarm.BackupCommand(p), here("restore"),
			stack.DeployCommand(p, "deploy"), status.Command(p), service.PsAllCommand(p), dashboard.Command(p),
			contexts.Command(p), proxy.Command(p),
			access.Command(p), service.SearchLogsCommand(p), service.ExecCommand(p),
			service.RunCommand(p, stack.NewProfiles(p)),
			service.CopyCommand(p), service.ScaleCommand(p),
			stack.Command(p), service.Command(p), node.Command(p), network.Command(p), volume.Command(p),
			web.Command(p), image.BuildCommand(p), image.Command(p), image.LoginCommand(p), image.LogoutCommand(p),
			secret.Command(p, &secret.Secrets), secret.Command(p, &secret.Configs), notify.Command(p),
			here("lab"), here("doctor"), here("support-bundle"), p.VersionCommand(handover),
			completion.Command(p), manual.Command(p), here("boot"), upgrade.Command(p),
			here("uninstall"), completion.CompleteCommand(p), p.DialStdioCommand(), here("enroll"),
		}
	}
}
