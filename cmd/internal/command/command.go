package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"slices"
	"strings"

	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
)

// Program is what all commands share: the streams and the node's address.
type Program struct {
	In       io.Reader
	Out, Err io.Writer
	// Host is the node's address or an access file, and Context the name of a docker context (host.go).
	Host, Context string
	failover      failover
	machines      machines
	loginPace     loginPace
	spares        spares
	current       currentSwarm
	// Commands returns the commands at the top of the tree.
	Commands func(*Program) []*cli.Command
	// Manager, if set, is the client to use instead of Host. The dashboard sets it for the commands that it runs.
	Manager *client.Client
	// OnChecked, if set, gets the state of the stack that the plan of a deploy or rollback is for. A command that has
	// such a state as Seen is refused if the stack has changed since.
	OnChecked func(seen string)
	Seen      string
	// Laptop is set in a binary that has no node, and so no default socket.
	Laptop bool
	// DialTCP, if set, replaces the network on the way to the managers of an access file. Tests set it.
	DialTCP func(ctx context.Context, addr string) (net.Conn, error)
}

// StatusError is an error with its own exit code. If Err is nil, nothing is printed, because the command has already
// printed the reason.
type StatusError struct {
	Code int
	Err  error
}

func (e *StatusError) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("exit status %d", e.Code)
	}
	return e.Err.Error()
}

func (e *StatusError) Unwrap() error { return e.Err }

// UsageCode is the docker command's exit code for an invalid command line.
const UsageCode = 125

// UsageError is the error for an invalid command line. path is the command, such as "meshswarm service ls".
func UsageError(path, format string, args ...any) error {
	return &StatusError{UsageCode, fmt.Errorf("%s: %w\nSee '%s --help'", path, fmt.Errorf(format, args...), path)}
}

// App builds the tree of commands.
func (p *Program) App() *cli.App {
	cli.FlagStringer = flags.Help
	cli.HelpFlag = &cli.BoolFlag{
		Name: "help", Aliases: []string{"h"}, Usage: "Show this help", DisableDefaultText: true,
	}
	app := &cli.App{
		Name:                  "meshswarm",
		Usage:                 "Docker Swarm mode without privileges: one mesh, one network, any account",
		HideVersion:           true,
		HideHelpCommand:       true,
		Writer:                p.Out,
		ErrWriter:             p.Err,
		ExitErrHandler:        func(*cli.Context, error) {},
		CustomAppHelpTemplate: groupHelp,
		Action:                group,
		Flags: []cli.Flag{
			&cli.StringFlag{
				Name: "host", Aliases: []string{"H"}, Destination: &p.Host,
				Usage: "Node to connect to: a socket, ssh://user@machine, tcp://host:port or an access file " +
					"(default: " +
					HostEnv + " or this account's node)",
			},
			&cli.StringFlag{
				Name: "context", Aliases: []string{"c"}, Destination: &p.Context,
				Usage: "Context to use (default: the current swarm)",
			},
		},
		Commands: p.Commands(p),
	}
	p.setCommandDefaults(app.Name, app.Commands)
	return app
}

// setCommandDefaults sets what all commands have in common.
func (p *Program) setCommandDefaults(path string, commands []*cli.Command) {
	for _, c := range commands {
		c.HideHelpCommand = true
		c.CustomHelpTemplate = commandHelp
		full := path + " " + c.Name
		c.OnUsageError = func(_ *cli.Context, err error, _ bool) error {
			return UsageError(full, "%s", rewordFlagError(c, err))
		}
		if len(c.Subcommands) > 0 {
			c.CustomHelpTemplate = groupHelp
			c.Action = group
			p.setCommandDefaults(full, c.Subcommands)
		} else {
			c.Before = p.current.classify(full)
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
	return UsageError(path, "unknown command %q", c.Args().First())
}

// Run executes a command line, whose first word is the name of the binary.
func (p *Program) Run(ctx context.Context, args []string) error {
	defer p.machines.close()
	defer p.spares.close()
	app := p.App()
	args, err := Arrange(app, args)
	if err != nil {
		return err
	}
	return app.RunContext(ctx, args)
}

// NodeAction is what a command does with a client of the node.
type NodeAction func(c *cli.Context, node *client.Client) error

// OnNode is the action of a command that needs the node, and at least n arguments.
func (p *Program) OnNode(n int, do NodeAction) cli.ActionFunc {
	return p.action(func(c *cli.Context) error { return MinArgs(c, n) }, do)
}

// OnNodeExactly is OnNode for exactly n arguments.
func (p *Program) OnNodeExactly(n int, do NodeAction) cli.ActionFunc {
	return p.action(func(c *cli.Context) error { return ExactArgs(c, n) }, do)
}

// OnNodeWithoutArgs is OnNode for no arguments.
func (p *Program) OnNodeWithoutArgs(do NodeAction) cli.ActionFunc { return p.action(NoArgs, do) }

func (p *Program) action(checkArgs cli.ActionFunc, do NodeAction) cli.ActionFunc {
	return func(c *cli.Context) error {
		if err := checkArgs(c); err != nil {
			return err
		}
		node, err := p.Client()
		if err != nil {
			return err
		}
		return do(c, node)
	}
}

// DescribeError returns an error as a message for the user; "" if nothing is left to say.
func (p *Program) DescribeError(err error) string {
	var status *StatusError
	var part *IncompleteError
	var unreachable *unreachableError
	switch {
	case errors.As(err, &part):
		return p.DescribeError(part.Err) + "\n" + part.Remaining
	case errors.As(err, &status) && status.Err == nil:
		return ""
	case errors.As(err, &unreachable):
		return unreachable.text
	case client.IsErrConnectionFailed(err) && errors.Is(err, fs.ErrPermission):
		return fmt.Sprintf("no permission to use %s: it belongs to the account that started the node; run the "+
			"command as that account", p.Address())
	case client.IsErrConnectionFailed(err) && strings.HasPrefix(p.Address(), "ssh://"):
		return fmt.Sprintf("the connection to the node at %s has broken: run the command again", p.Address())
	case client.IsErrConnectionFailed(err) && p.Laptop:
		return fmt.Sprintf("no meshswarm node answers at %s: name a machine (ssh://user@machine), an access file or "+
			"a context", p.Address())
	case client.IsErrConnectionFailed(err):
		// With sudo, the command looks for root's node. "Start one" would then create a second node beside the
		// account's.
		if other := firstListening(otherSockets()); other != "" && p.Address() == "unix://"+DefaultSocket() {
			return fmt.Sprintf("no node of this account answers, but another account's does: run the command as that "+
				"account, whose socket is %s", other)
		}
		if name := RemoteSwarm(); name != "" && p.current.ignored && !p.NamesNode() {
			return fmt.Sprintf("no meshswarm node answers at %s, and this command only acts on this machine; in "+
				"swarm %s, `meshswarm stack rm STACK` removes a stack, and `meshswarm node rm ssh://USER@HOST` a "+
				"machine", p.Address(), name)
		}
		return fmt.Sprintf("no meshswarm node answers at %s: start one with `meshswarm up`, or name its socket with "+
			"--host or %s", p.Address(), HostEnv)
	case errors.Is(err, context.Canceled):
		return "interrupted"
	}
	return err.Error()
}

// ExactArgs checks that a command has exactly n arguments.
func ExactArgs(c *cli.Context, n int) error {
	if c.NArg() == n {
		return nil
	}
	return ArgsError(c, "exactly", n)
}

// MinArgs checks that a command has at least n arguments.
func MinArgs(c *cli.Context, n int) error {
	if c.NArg() >= n {
		return nil
	}
	return ArgsError(c, "at least", n)
}

// MaxArgs checks that a command has at most n arguments.
func MaxArgs(c *cli.Context, n int) error {
	if c.NArg() <= n {
		return nil
	}
	return ArgsError(c, "at most", n)
}

// ArgsError is the error for a wrong number of arguments. bound is "exactly", "at least" or "at most".
func ArgsError(c *cli.Context, bound string, n int) error {
	return UsageError(c.Command.HelpName, "requires %s %d %s: %s", bound, n, output.Plural(n, "argument"),
		c.Command.ArgsUsage)
}

// NoArgs checks that a command has no arguments.
func NoArgs(c *cli.Context) error {
	if c.NArg() == 0 {
		return nil
	}
	return UsageError(c.Command.HelpName, "accepts no arguments, not %q", c.Args().First())
}

// ForEachName calls do for every name, and prints the name or the error. It fails if any of them failed.
func (p *Program) ForEachName(names []string, do func(name string) error) error {
	failed := 0
	for _, name := range names {
		if err := do(name); err != nil {
			if client.IsErrConnectionFailed(err) {
				return err
			}
			fmt.Fprintln(p.Err, err)
			failed++
			continue
		}
		fmt.Fprintln(p.Out, name)
	}
	if failed > 0 {
		return &StatusError{Code: 1}
	}
	return nil
}

// rewordFlagError rewrites an error of package flag, which has no error types. It puts two dashes before the flag's
// name, and a hint in place of "parse error".
func rewordFlagError(c *cli.Command, err error) string {
	text := strings.NewReplacer(" for flag -", " for flag --", " for -", " for flag --").Replace(err.Error())
	_, name, _ := strings.Cut(text, " for flag --")
	name, _, _ = strings.Cut(name, ":")
	return strings.Replace(text, ": parse error", flagValueHint(c, name), 1)
}

// flagValueHint says which values a flag accepts.
func flagValueHint(c *cli.Command, name string) string {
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

// Warn prints the warnings in a response.
func (p *Program) Warn(warnings []string) {
	for _, w := range warnings {
		fmt.Fprintln(p.Err, w)
	}
}

// IsConnectionLost reports whether an error comes from the connection to the node, and not from the node.
func IsConnectionLost(err error) bool {
	_, unreachable := errors.AsType[*unreachableError](err)
	return unreachable || client.IsErrConnectionFailed(err)
}

// IncompleteError holds the error that stopped a deploy or a copy, and a text about what was not carried out.
type IncompleteError struct {
	Err       error
	Remaining string
}

func (e *IncompleteError) Error() string { return e.Err.Error() + "\n" + e.Remaining }

func (e *IncompleteError) Unwrap() error { return e.Err }
