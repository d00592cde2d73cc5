package dashboard

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/docker/cli/opts"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/dashboard/server"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
	"github.com/meshswarm/meshswarm/cmd/internal/stack"
)

// pageCommands implements server.Commands: it runs the commands of this program, with the manager that the page
// uses at the time.
type pageCommands struct {
	host, context string // for messages
	commands      func(*command.Program) []*cli.Command
	// transports keep connections open, because the page asks every second.
	transports map[*client.Client]*http.Transport
	// parsing is held while a command line is parsed, because urfave/cli keeps its help flag in a global.
	parsing sync.Mutex
}

func newPageCommands(p *command.Program, managers []*client.Client) *pageCommands {
	c := &pageCommands{
		host: p.Host, context: p.ContextName(), commands: p.Commands,
		transports: map[*client.Client]*http.Transport{},
	}
	for _, m := range managers {
		dial := m.Dialer()
		c.transports[m] = &http.Transport{
			DialContext:     func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
			IdleConnTimeout: 30 * time.Second,
		}
	}
	return c
}

func (c *pageCommands) program(manager *client.Client, streams server.Streams) *command.Program {
	return &command.Program{
		In: streams.In, Out: streams.Out, Err: streams.Err, OnChecked: streams.OnChecked, Seen: streams.Seen,
		Host: c.host, Context: c.context, Manager: manager, Commands: c.commands,
	}
}

// forPage returns an error with the message that the command line would print.
func forPage(p *command.Program, err error) error {
	if err == nil {
		return nil
	}
	if text := p.DescribeError(err); text != "" {
		return errors.New(text)
	}
	return server.ErrPrinted
}

func (c *pageCommands) Get(ctx context.Context, manager *client.Client, path string) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+api.New(manager).Host()+path, nil)
	if err != nil {
		return nil, err
	}
	response, err := c.transports[manager].RoundTrip(request)
	if err != nil {
		return nil, fmt.Errorf("ask the manager: %w", err)
	}
	return response, nil
}

func (c *pageCommands) Run(ctx context.Context, manager *client.Client, args []string, s server.Streams) error {
	p := c.program(manager, s)
	c.parsing.Lock()
	parsed := sync.OnceFunc(c.parsing.Unlock)
	defer parsed()
	app := p.App()
	beforeActions(app.Commands, parsed)
	args, err := command.Arrange(app, append([]string{app.Name}, args...))
	if err != nil {
		return err
	}
	return forPage(p, app.RunContext(ctx, args))
}

// beforeActions makes each command call do after its command line has been parsed, just before its action.
func beforeActions(commands []*cli.Command, do func()) {
	for _, c := range commands {
		if action := c.Action; len(c.Subcommands) == 0 {
			c.Action = func(c *cli.Context) error { do(); return action(c) }
		}
		beforeActions(c.Subcommands, do)
	}
}

func (c *pageCommands) Deploy(ctx context.Context, manager *client.Client, d server.Deployment,
	s server.Streams) error {
	variables, notes, err := compose.ParseVariables("Variables", d.Variables)
	if err != nil {
		return err
	}
	for _, note := range notes {
		fmt.Fprintln(s.Err, "note:", note)
	}

	p := c.program(manager, s)
	return forPage(p, stack.Deploy(ctx, p, manager, &stack.Options{
		Files: stack.StringList{"-"}, Sealed: true, Variables: variables,
		Prune: d.Prune, DryRun: d.DryRun, Quiet: true, Resolve: stack.ResolveAlways, OnLoaded: d.OnLoaded,
	}, d.Stack))
}

func (c *pageCommands) Exec(ctx context.Context, manager *client.Client, t server.Terminal,
	s server.Streams) error {
	p := c.program(manager, s)
	engine, err := service.TaskEngine(p, t.Task)
	if err != nil {
		return err
	}
	defer engine.Close()
	o := service.ExecOptions{
		Interactive: true, Tty: true, Env: opts.NewListOpts(nil),
		Terminal: func(_ context.Context, resize service.ResizeFunc) (func(), error) { return t.Started(resize), nil },
	}
	_ = o.Env.Set("TERM=xterm-256color") // nothing validates it
	err = service.Exec(ctx, p, engine, &o, t.Command)
	if status, ok := errors.AsType[*command.StatusError](err); ok && status.Err == nil {
		return exitError(status.Code)
	}
	return forPage(p, err)
}

// exitError describes the exit code of a command in a terminal.
func exitError(code int) error {
	const killed = 137
	if code == killed {
		return errors.New("the command was killed: its task has been stopped or replaced, or has run out of memory")
	}
	return fmt.Errorf("the command has ended with exit status %d", code)
}
