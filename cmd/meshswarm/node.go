//go:build linux && !laptop

package main

import (
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/node/parent"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/doctor"
	"github.com/meshswarm/meshswarm/cmd/internal/lab"
	"github.com/meshswarm/meshswarm/cmd/internal/local"
	"github.com/meshswarm/meshswarm/internal/inittask"

	// They run the processes beside and in containers before the other packages are initialized: the shims of the
	// built-in engine, gVisor's, those that copy files, and the command "sandbox". The node's parent is one, too.
	_ "github.com/meshswarm/meshswarm/cmd/meshswarm/early/archive"
	_ "github.com/meshswarm/meshswarm/cmd/meshswarm/early/gvisor"
	_ "github.com/meshswarm/meshswarm/cmd/meshswarm/early/parent"
	_ "github.com/meshswarm/meshswarm/cmd/meshswarm/early/sandbox"
	_ "github.com/meshswarm/meshswarm/cmd/meshswarm/early/secretenv"
	_ "github.com/meshswarm/meshswarm/cmd/meshswarm/early/shim"
	_ "github.com/meshswarm/meshswarm/cmd/meshswarm/early/slim"
)

const (
	laptop   = false
	handover = parent.Protocol
)

type nodeFunc = local.NodeFunc

var runNode nodeFunc = local.RunNode

// localCommands returns the commands that run or examine a node on this machine, by their names.
func localCommands(p *command.Program, runs nodeFunc) func(name string) *cli.Command {
	all := []*cli.Command{
		local.UpCommand(p, runs), local.DownCommand(p), local.LeaveCommand(p), local.RestoreCommand(p),
		local.BootCommand(p), local.UninstallCommand(p), lab.Command(p), doctor.Command(p),
		doctor.SupportBundleCommand(p), local.EnrollCommand(p),
	}
	prepareForNode(all)

	return func(name string) *cli.Command {
		return all[slices.IndexFunc(all, func(c *cli.Command) bool { return c.Name == name })]
	}
}

// defaultGCPercent is Go's default, from which internal/gcpolicy starts.
const defaultGCPercent = 100

// prepareForNode makes commands and their subcommands undo what only speeds up short commands: they initialize the
// packages that cmd/meshswarm/early/slim has postponed, and collect garbage as usual.
func prepareForNode(commands []*cli.Command) {
	for _, c := range commands {
		prepareForNode(c.Subcommands)

		if action := c.Action; action != nil {
			c.Action = func(cc *cli.Context) error {
				inittask.Resume()
				setGCPercent(defaultGCPercent)
				return action(cc)
			}
		}
	}
}
