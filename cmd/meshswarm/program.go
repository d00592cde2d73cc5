package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"strings"

	"github.com/docker/docker/client"
	"github.com/moby/term"
	"github.com/urfave/cli/v2"
)

// program is what all commands share: the streams and the node's address.
type program struct {
	in       io.Reader
	out, err io.Writer
	// host is the node's address or an access file, and context the name of a docker context (host.go).
	host, context string
	failover      failover
	node          nodeFunc
	// manager replaces host for the commands that the dashboard runs.
	manager *client.Client
}

// nodeFunc runs a node until ctx ends, and calls ready once when the node can be used.
type nodeFunc func(ctx context.Context, o *upOptions, log *slog.Logger, ready func(nodeInfo)) error

// statusError is an error with its own exit code. If err is nil, nothing is printed, because the command has already
// printed the reason.
type statusError struct {
	code int
	err  error
}

func (e *statusError) Error() string {
	if e.err == nil {
		return fmt.Sprintf("exit status %d", e.code)
	}
	return e.err.Error()
}

func (e *statusError) Unwrap() error { return e.err }

// usageCode is the docker command's exit code for an invalid command line.
const usageCode = 125

func usageError(path, format string, args ...any) error {
	return &statusError{usageCode, fmt.Errorf("%s: %w\nSee '%s --help'", path, fmt.Errorf(format, args...), path)}
}

// app builds the tree of commands.
func (p *program) app() *cli.App {
	cli.FlagStringer = flagHelp
	cli.HelpFlag = &cli.BoolFlag{Name: "help", Aliases: []string{"h"}, Usage: "Print usage", DisableDefaultText: true}
	app := &cli.App{
		Name:                  "meshswarm",
		Usage:                 "Docker Swarm mode without privileges: one mesh, one network, any account",
		HideVersion:           true,
		HideHelpCommand:       true,
		Writer:                p.out,
		ErrWriter:             p.err,
		ExitErrHandler:        func(*cli.Context, error) {},
		CustomAppHelpTemplate: groupHelp,
		Action:                group,
		Flags: []cli.Flag{
			&cli.StringFlag{
				Name: "host", Aliases: []string{"H"}, Destination: &p.host,
				Usage: "Node to talk to: a socket, ssh://user@machine, tcp://host:port or an access file (default: " +
					hostEnv + " or this account's node)",
			},
			&cli.StringFlag{
				Name: "context", Aliases: []string{"c"}, Destination: &p.context,
				Usage: "Docker context with the node to talk to",
			},
		},
		Commands: []*cli.Command{
			p.upCommand(), p.downCommand(), p.leaveCommand(), p.joinTokenCommand(), p.swarmCommand(),
			p.backupCommand(), p.restoreCommand(), p.stackDeploy("deploy"), p.statusCommand(), p.psCommand(),
			p.dashboardCommand(), p.accessCommand(),
			p.serviceLogs(), p.serviceExec(), p.serviceScale(), p.stackCommand(), p.serviceCommand(), p.nodeCommand(),
			p.networkCommand(), p.volumeCommand(), p.imageCommand(), p.loginCommand(), p.logoutCommand(),
			p.contentCommand(&secretKind), p.contentCommand(&configKind), p.labCommand(), p.doctorCommand(),
			p.supportCommand(), p.versionCommand(), p.completionCommand(),
			p.manCommand(), p.bootCommand(), p.upgradeCommand(), p.uninstallCommand(), p.completeCommand(),
			p.dialStdioCommand(),
		},
	}
	setCommandDefaults(app.Name, app.Commands)
	return app
}

// setCommandDefaults sets what all commands have in common.
func setCommandDefaults(path string, commands []*cli.Command) {
	for _, c := range commands {
		c.HideHelpCommand = true
		c.CustomHelpTemplate = commandHelp
		full := path + " " + c.Name
		c.OnUsageError = func(_ *cli.Context, err error, _ bool) error {
			// Package flag writes one dash.
			text := strings.NewReplacer(" for flag -", " for flag --", " for -", " for flag --").Replace(err.Error())
			return usageError(full, "%s", strings.Replace(text, ": parse error", flagValueHint(c, text), 1))
		}
		if len(c.Subcommands) > 0 {
			c.CustomHelpTemplate = groupHelp
			c.Action = group
			setCommandDefaults(full, c.Subcommands)
		}
	}
}

// group is the action of a command that only has subcommands: it prints the help, or an error for an unknown one.
func group(c *cli.Context) error {
	path := strings.TrimSpace(c.Command.HelpName)
	if !c.Args().Present() {
		if path == c.App.Name {
			return cli.ShowAppHelp(c)
		}
		return cli.ShowSubcommandHelp(c)
	}
	return usageError(path, "unknown command %q", c.Args().First())
}

func (p *program) run(ctx context.Context, args []string) error {
	app := p.app()
	args, err := arrange(app, args)
	if err != nil {
		return err
	}
	return app.RunContext(ctx, args)
}

// onNode is the action of a command that needs a client of the node and at least least arguments.
func (p *program) onNode(least int, do func(c *cli.Context, node *client.Client) error) cli.ActionFunc {
	return func(c *cli.Context) error {
		if err := minArgs(c, least); err != nil {
			return err
		}
		node, err := p.client()
		if err != nil {
			return err
		}
		return do(c, node)
	}
}

// describeError returns an error as a message for the user; "" if nothing is left to say.
func (p *program) describeError(err error) string {
	var status *statusError
	var part *incompleteError
	var unreachable *unreachableError
	switch {
	case errors.As(err, &part):
		return p.describeError(part.err) + "\n" + part.remaining
	case errors.As(err, &status) && status.err == nil:
		return ""
	case errors.As(err, &unreachable):
		return unreachable.text
	case client.IsErrConnectionFailed(err) && errors.Is(err, fs.ErrPermission):
		return fmt.Sprintf("no permission to use %s: it belongs to the account that started the node; run the "+
			"command as that account", p.address())
	case client.IsErrConnectionFailed(err):
		// With sudo, the command looks for root's node. "Start one" would then create a second node beside the
		// account's.
		if other := firstListening(otherSockets()); other != "" && p.address() == "unix://"+defaultSocket() {
			return fmt.Sprintf("no node of this account answers, but another account's does: run the command as that "+
				"account, whose socket is %s", other)
		}
		return fmt.Sprintf("no meshswarm node answers at %s: start one with `meshswarm up`, or name its socket with "+
			"--host or %s", p.address(), hostEnv)
	case errors.Is(err, context.Canceled):
		return "interrupted"
	}
	return err.Error()
}

// exactArgs, minArgs and maxArgs check the number of arguments.
func exactArgs(c *cli.Context, n int) error {
	if c.NArg() == n {
		return nil
	}
	return argsError(c, "exactly", n)
}

func minArgs(c *cli.Context, n int) error {
	if c.NArg() >= n {
		return nil
	}
	return argsError(c, "at least", n)
}

func maxArgs(c *cli.Context, n int) error {
	if c.NArg() <= n {
		return nil
	}
	return argsError(c, "at most", n)
}

func argsError(c *cli.Context, bound string, n int) error {
	return usageError(c.Command.HelpName, "requires %s %d %s: %s", bound, n, plural(n, "argument"), c.Command.ArgsUsage)
}

func noArgs(c *cli.Context) error {
	if c.NArg() == 0 {
		return nil
	}
	return usageError(c.Command.HelpName, "accepts no arguments, not %q", c.Args().First())
}

func plural(n int, word string) string {
	if n == 1 {
		return word
	}
	return word + "s"
}

// forEachName calls do for every name, and prints the name or the error. It fails if any of them failed.
func (p *program) forEachName(names []string, do func(name string) error) error {
	failed := 0
	for _, name := range names {
		if err := do(name); err != nil {
			if client.IsErrConnectionFailed(err) {
				return err
			}
			fmt.Fprintln(p.err, err)
			failed++
			continue
		}
		fmt.Fprintln(p.out, name)
	}
	if failed > 0 {
		return &statusError{code: 1}
	}
	return nil
}

// file returns the file behind a stream, nil if there is none (tests, pipes in memory).
func file(stream any) *os.File {
	if w, ok := stream.(io.Writer); ok {
		stream = unfiltered(w)
	}
	f, _ := stream.(*os.File)
	return f
}

func isTerminal(stream any) bool {
	f := file(stream)
	return f != nil && term.IsTerminal(f.Fd())
}

// flagValueHint says which values the flag in an error message accepts.
func flagValueHint(c *cli.Command, text string) string {
	_, name, _ := strings.Cut(text, " for flag --")
	name, _, _ = strings.Cut(name, ":")
	for _, f := range c.Flags {
		if !slices.Contains(f.Names(), name) {
			continue
		}
		switch f.(type) {
		case *cli.DurationFlag:
			return ": write a time with its unit, such as 90s, 5m or 24h"
		case *cli.BoolFlag:
			return ": write true or false"
		}
	}
	return ": write a number"
}
