package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/parent"
	"github.com/meshswarm/meshswarm/cmd/internal/access"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/completion"
	"github.com/meshswarm/meshswarm/cmd/internal/dashboard"
	"github.com/meshswarm/meshswarm/cmd/internal/doctor"
	"github.com/meshswarm/meshswarm/cmd/internal/image"
	"github.com/meshswarm/meshswarm/cmd/internal/lab"
	"github.com/meshswarm/meshswarm/cmd/internal/local"
	"github.com/meshswarm/meshswarm/cmd/internal/manual"
	"github.com/meshswarm/meshswarm/cmd/internal/network"
	"github.com/meshswarm/meshswarm/cmd/internal/node"
	"github.com/meshswarm/meshswarm/cmd/internal/notify"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/cmd/internal/secret"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
	"github.com/meshswarm/meshswarm/cmd/internal/stack"
	"github.com/meshswarm/meshswarm/cmd/internal/status"
	"github.com/meshswarm/meshswarm/cmd/internal/swarm"
	"github.com/meshswarm/meshswarm/cmd/internal/upgrade"
	"github.com/meshswarm/meshswarm/cmd/internal/volume"
	"github.com/meshswarm/meshswarm/cmd/internal/web"

	// They run the processes beside and in containers before the other packages are initialized: the shims of the
	// built-in engine, gVisor's, those that copy files, and the command "sandbox". The node's parent is one, too.
	_ "github.com/meshswarm/meshswarm/agent/engine/archive/early"
	_ "github.com/meshswarm/meshswarm/agent/engine/early"
	_ "github.com/meshswarm/meshswarm/agent/engine/runsc/early"
	_ "github.com/meshswarm/meshswarm/agent/parent/early"
	_ "github.com/meshswarm/meshswarm/agent/sandbox/early"
	_ "github.com/meshswarm/meshswarm/agent/secretenv/early"
)

func main() {
	os.Exit(run(os.Args, local.RunNode))
}

// run executes a command line and returns the exit code. runs is what `up` runs.
func run(args []string, runs local.NodeFunc) int {
	command.Version = buildVersion()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	// A second signal kills the process.
	context.AfterFunc(ctx, stop)

	p := &command.Program{
		In: os.Stdin, Out: output.ForTerminal(os.Stdout), Err: output.ForTerminal(os.Stderr), Commands: commands(runs),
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

// commands lists the commands in the order of the help. runs is what `up` runs.
func commands(runs local.NodeFunc) func(*command.Program) []*cli.Command {
	return func(p *command.Program) []*cli.Command {
		return []*cli.Command{
			local.UpCommand(p, runs), local.DownCommand(p), local.LeaveCommand(p),
			swarm.JoinTokenCommand(p), swarm.Command(p), local.BackupCommand(p), local.RestoreCommand(p),
			stack.DeployCommand(p, "deploy"), status.Command(p), service.PsAllCommand(p), dashboard.Command(p),
			access.Command(p), service.LogsCommand(p), service.ExecCommand(p), service.ScaleCommand(p),
			stack.Command(p), service.Command(p), node.Command(p), network.Command(p), volume.Command(p),
			web.Command(p), image.Command(p), image.LoginCommand(p), image.LogoutCommand(p),
			secret.Command(p, &secret.Secrets), secret.Command(p, &secret.Configs), notify.Command(p),
			lab.Command(p), doctor.Command(p), doctor.SupportBundleCommand(p), p.VersionCommand(parent.Protocol),
			completion.Command(p), manual.Command(p), local.BootCommand(p), upgrade.Command(p),
			local.UninstallCommand(p), completion.CompleteCommand(p), p.DialStdioCommand(),
		}
	}
}
