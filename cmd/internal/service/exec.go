package service

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/docker/cli/opts"
	"github.com/docker/docker/api/types"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/client"
	"github.com/docker/docker/pkg/stdcopy"
	"github.com/moby/term"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// ExecOptions say how Exec runs a command.
type ExecOptions struct {
	Interactive, Tty bool
	user, workdir    string
	Env              opts.ListOpts
	// Terminal prepares the user's terminal when the command starts, and calls resize whenever its size changes.
	Terminal func(ctx context.Context, resize ResizeFunc) (restore func(), err error)
}

// ResizeFunc sets the size of a container's terminal.
type ResizeFunc = func(ctx context.Context, height, width uint) error

// ExecCommand is `exec` and `service exec`.
func ExecCommand(p *command.Program) *cli.Command {
	o := ExecOptions{Env: opts.NewListOpts(opts.ValidateEnv)}
	var noTTY bool
	var toolImage string
	o.Terminal = func(ctx context.Context, resize ResizeFunc) (func(), error) { return rawTerminal(ctx, p, resize) }
	return &cli.Command{
		Name: "exec", Usage: "Run a command in a task, on any node",
		ArgsUsage: "SERVICE[.SLOT]|TASK COMMAND [ARG...]",
		Description: "Without a slot, it uses the first running task. It exits with the command's exit code.\n" +
			"With --image, the command runs in a container of its own, which shares only the task's network.",
		Flags: []cli.Flag{
			flags.List(&o.Env, "env,e", "Environment variable (NAME=VALUE)"),
			flags.String(&toolImage, "image", "Run a tool from this image beside the task, in its network"),
			flags.Bool(&o.Interactive, "interactive,i", "Pass standard input to the command"),
			flags.Bool(&noTTY, "no-tty,T", "Pass standard input to the command without a terminal, as in Compose"),
			flags.Bool(&o.Tty, "tty,t", "Allocate a terminal"),
			flags.String(&o.user, "user,u", "User to run as (USER[:GROUP], names or numbers)"),
			flags.String(&o.workdir, "workdir,w", "Working directory of the command"),
		},
		Action: p.OnNode(2, func(c *cli.Context, node *client.Client) error {
			p.NoteStrayFlags(c)
			words := c.Args().Tail()
			if words[0] == "--" {
				words = words[1:]
				if len(words) == 0 {
					return command.ArgsError(c, "at least", 2)
				}
			}
			if noTTY {
				o.Tty, o.Interactive = false, true
			}
			if o.Tty && o.Interactive && !output.IsTerminal(p.In) {
				return errors.New("the input device is not a TTY")
			}
			tasks, _, err := findAwakeTasks(c.Context, p, node, c.Args().First())
			if err != nil {
				return err
			}
			if c.IsSet("image") {
				return runTool(c.Context, p, node, tasks[0].id, toolImage, words, &o)
			}
			engine, err := TaskEngine(p, tasks[0].id)
			if err != nil {
				return err
			}
			return Exec(c.Context, p, engine, &o, words)
		}),
	}
}

// Exec runs a command in a task's container. An exit code other than 0 is returned as a command.StatusError.
func Exec(ctx context.Context, p *command.Program, engine *client.Client, o *ExecOptions, command []string) error {
	made, err := engine.ContainerExecCreate(ctx, taskContainer, container.ExecOptions{
		User: o.user, WorkingDir: o.workdir, Env: o.Env.GetSlice(), Cmd: command, Tty: o.Tty,
		AttachStdin: o.Interactive, AttachStdout: true, AttachStderr: true,
	})
	if err != nil {
		return err
	}
	stream, err := engine.ContainerExecAttach(ctx, made.ID, container.ExecAttachOptions{Tty: o.Tty})
	if err != nil {
		return err
	}
	defer stream.Close()
	if err := relay(ctx, p, stream, o, func(ctx context.Context, height, width uint) error {
		return engine.ContainerExecResize(ctx, made.ID, container.ResizeOptions{Height: height, Width: width})
	}); err != nil {
		return err
	}
	return execStatus(ctx, engine, made.ID)
}

// relay connects the program's streams to those of a command, until the command's output ends.
func relay(ctx context.Context, p *command.Program, stream types.HijackedResponse, o *ExecOptions,
	resize ResizeFunc) (err error) {
	stop := context.AfterFunc(ctx, stream.Close)
	defer stop()
	if o.Tty {
		restore, err := o.Terminal(ctx, resize)
		if err != nil {
			return err
		}
		defer restore()
	}
	if o.Interactive {
		go func() { // ends with the process: nothing else can interrupt the read of a terminal
			_, _ = io.Copy(stream.Conn, p.In)
			_ = stream.CloseWrite()
		}()
	}
	if o.Tty {
		_, err = io.Copy(output.Unfiltered(p.Out), stream.Reader)
	} else {
		_, err = stdcopy.StdCopy(output.Unfiltered(p.Out), output.Unfiltered(p.Err), stream.Reader)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		return fmt.Errorf("read the command's output: %w", err)
	}
	return nil
}

// execStatus waits for the exit code: an engine may close the output a moment before it knows the code.
func execStatus(ctx context.Context, engine *client.Client, id string) error {
	for deadline := time.Now().Add(5 * time.Second); ; {
		state, err := engine.ContainerExecInspect(ctx, id)
		switch {
		case err != nil && ctx.Err() == nil:
			return fmt.Errorf("the connection to the command has ended, as it does when its node restarts or is "+
				"upgraded, and its exit code is not known: %w", err)
		case err != nil:
			return err
		case state.Running && time.Now().Before(deadline):
			time.Sleep(20 * time.Millisecond)
		case state.Running:
			return errors.New("the command is still running, but its output has ended")
		case state.ExitCode != 0:
			return &command.StatusError{Code: state.ExitCode}
		default:
			return nil
		}
	}
}

// rawTerminal passes every key to the container, and sets the size of the container's terminal, now and after each
// change.
func rawTerminal(ctx context.Context, p *command.Program, resize ResizeFunc) (restore func(), err error) {
	out := output.File(p.Out)
	if out == nil || !term.IsTerminal(out.Fd()) {
		return func() {}, nil
	}
	var told term.Winsize
	tell := func() error {
		size, err := term.GetWinsize(out.Fd())
		if err != nil || size.Height == 0 || *size == told {
			return nil
		}
		if err = resize(ctx, uint(size.Height), uint(size.Width)); err == nil {
			told = *size
		}
		return err
	}
	var before *term.State
	in := output.File(p.In)
	if in != nil && term.IsTerminal(in.Fd()) {
		if before, err = term.MakeRaw(in.Fd()); err != nil {
			return nil, fmt.Errorf("set the terminal up: %w", err)
		}
	}
	changes := make(chan os.Signal, 1)
	stop := output.NotifyResize(changes)
	ended := make(chan struct{})
	go func() {
		// If the command does not run yet, it has no terminal to resize: try again.
		backoff := ctxtime.Backoff{First: 10 * time.Millisecond, Max: time.Second}
		for n := 0; tell() != nil && backoff.Pause(n) < backoff.Max; n++ {
			select {
			case <-ended:
				return
			case <-time.After(backoff.Pause(n)):
			}
		}
		for {
			select {
			case <-ended:
				return
			case <-changes:
				_ = tell()
			}
		}
	}()
	return func() {
		stop()
		close(ended)
		if before != nil {
			_ = term.RestoreTerminal(in.Fd(), before)
		}
	}, nil
}
