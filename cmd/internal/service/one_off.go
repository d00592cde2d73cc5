package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/cli/opts"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/google/shlex"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/converge"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	// resultWait is how long the managers may take to learn of a command's end after its output has ended.
	resultWait = 30 * time.Second
	// exitInterrupted is a shell's exit code after Ctrl-C.
	exitInterrupted = 130
)

// RunCommand is `meshswarm run`.
func RunCommand(p *command.Program, profiles Profiles) *cli.Command {
	o := ExecOptions{Interactive: true, Env: opts.NewListOpts(opts.ValidateEnv)}
	o.Terminal = func(ctx context.Context, resize ResizeFunc) (func(), error) { return rawTerminal(ctx, p, resize) }
	spec := api.OneOffSpec{Timeout: state.DefaultOneOffTimeout}
	var entrypoint string
	volumes := opts.NewListOpts(nil)
	var noTTY, noDeps, removes bool
	return &cli.Command{
		Name: "run", Usage: "Run a command once, in a new task of a service", ArgsUsage: "SERVICE [COMMAND] [ARG...]",
		Description: "The task uses the service's image, environment, secrets, networks and volumes, but receives no " +
			"traffic.\n" +
			"It has a terminal if this command has one. It exits with the command's exit code, and then deletes the " +
			"task and its output.\n" +
			"A mount of the service is read-only if a --volume lies inside or above it.\n" +
			"A service of an inactive profile is read from the Compose files, and runs its own command by default.",
		Flags: append(profiles.Flags(),
			flags.String(&entrypoint, "entrypoint", "Program to run instead of the entrypoint"),
			flags.List(&o.Env, "env,e", "Environment variable (NAME=VALUE)"),
			flags.Bool(&o.Interactive, "interactive,i", "Pass standard input to the command"),
			flags.Bool(&noDeps, "no-deps", "Run even if dependencies are not deployed; `run` never starts them"),
			flags.Bool(&noTTY, "no-tty,T", "Run without a terminal"),
			flags.Bool(&removes, "rm", "Accepted as in Compose; ended tasks are always cleaned up"),
			flags.Duration(&spec.Timeout, "timeout", "How long the command may run"),
			flags.Bool(&o.Tty, "tty,t", "Run with a terminal, even if this command has none"),
			flags.String(&spec.User, "user,u", "User to run as (USER[:GROUP], names or numbers)"),
			flags.List(&volumes, "volume,v", "Also mount this volume, or mount it instead (VOLUME:PATH[:ro])"),
			flags.String(&spec.WorkingDir, "workdir,w", "Working directory of the command"),
		),
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) (err error) {
			spec.Command = c.Args().Tail()
			if len(spec.Command) > 0 && spec.Command[0] == "--" {
				spec.Command = spec.Command[1:]
			}
			if spec.Entrypoint, err = shlex.Split(entrypoint); err != nil {
				return fmt.Errorf("--entrypoint: %w", err)
			}
			s, err := findRunnable(c.Context, p, node, profiles, c.Args().First(), noDeps)
			if err != nil {
				return err
			}
			if s.Remove != nil {
				useOwnCommand(&spec, s.Service)
			} else if len(spec.Command)+len(spec.Entrypoint) == 0 {
				return command.UsageError(c.Command.HelpName, "name the command to run, as in `meshswarm run %s sh`; "+
					"`meshswarm service run` runs a job's own command", s.Spec.Name)
			}
			onTerminal := output.IsTerminal(p.In) && output.IsTerminal(p.Out)
			o.Tty = !noTTY && (o.Tty || onTerminal)
			spec.TTY, spec.Environment = o.Tty, o.Env.GetSlice()
			if s.Spec.Labels[state.LabelStackState] == state.StackStopped && !noDeps {
				fmt.Fprintf(p.Err, "note: service %s is stopped with its stack, and this command starts no other\n",
					s.Spec.Name)
			}
			err = addVolumes(c.Context, node, s.Service, &spec, volumes.GetSlice())
			if isTemporary := s.Remove != nil; err == nil && !noDeps && (isTemporary || MaySleep(s.Service)) {
				err = wakeStack(c.Context, p, node, s.Spec.Labels[state.LabelStack])
			}

			began := time.Now()
			if err == nil {
				err = runOneOff(c.Context, p, node, s.Service, spec, &o)
				noteReadOnly(p, &s.Spec, spec, err)
			}
			noteRefusals(c.Context, p, node, s.Service, began, err)
			if s.Remove != nil && !errors.Is(err, errOutputKept) { // otherwise the leader removes it later
				s.Remove(c.Context)
			}
			return err
		}),
	}
}

// oneOff is the task that `meshswarm run` has created for a command.
type oneOff struct {
	p    *command.Program
	node *client.Client
	id   string
}

// runOneOff runs a command in a task of its own. Ctrl-C, and closing the terminal, stop that task.
func runOneOff(ctx context.Context, p *command.Program, node *client.Client, s swarm.Service, spec api.OneOffSpec,
	o *ExecOptions) error {
	ctx, cancel := signal.NotifyContext(ctx, syscall.SIGHUP)
	defer cancel()
	// A write to a closed pipe then fails, instead of ending this process and leaving the command behind.
	brokenPipe := make(chan os.Signal, 1)
	signal.Notify(brokenPipe, syscall.SIGPIPE)
	defer signal.Stop(brokenPipe)
	made, err := api.New(node).CreateOneOff(ctx, s.ID, spec)
	if err != nil {
		return err
	}
	if u := s.UpdateStatus; u != nil && u.State == swarm.UpdateStatePaused {
		fmt.Fprintf(p.Err, "note: the update of %s is paused; the command gets its new image, %s\n", s.Spec.Name,
			s.Spec.TaskTemplate.ContainerSpec.Image)
	}
	t := oneOff{p, node, made.TaskID}
	started, err := t.run(ctx, o)
	cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), resultWait)
	defer cancel()
	if ctx.Err() == nil && started && !errors.Is(err, errReaderLeft) {
		if !errors.Is(err, errOutputKept) {
			t.remove(cleanup)
		}
		return err
	}
	failed := api.New(node).StopOneOff(cleanup, t.id)
	if failed == nil && started {
		fmt.Fprintln(p.Err, "Stopping the command")
		if _, failed = t.await(cleanup, swarm.TaskStateComplete); failed == nil {
			t.remove(cleanup)
		}
	} else if failed == nil {
		_ = api.New(node).RemoveOneOff(cleanup, t.id) // it has no output, so it may stay if it has not ended yet
	}
	switch {
	case failed != nil && started:
		return fmt.Errorf("the command may still be running, as task %s: %w", t.id, failed)
	case ctx.Err() != nil:
		return &command.StatusError{Code: exitInterrupted}
	}
	return err
}

// errReaderLeft ends a command whose output nobody reads any more, with the exit code that SIGPIPE would cause.
var errReaderLeft = &command.StatusError{Code: 128 + int(syscall.SIGPIPE)}

// errOutputKept is wrapped by the error of a command whose output has not all arrived. Its task is then not removed.
var errOutputKept = errors.New("its output is kept for admins")

// lostOutput returns an error that wraps errOutputKept, and says how to read the output.
func (t oneOff) lostOutput(cause error) error {
	return fmt.Errorf("%w; %w: see `meshswarm service logs --raw --follow %s`", cause, errOutputKept, t.id)
}

// remove deletes the task of a command that has ended, and with it the output.
func (t oneOff) remove(ctx context.Context) {
	err := api.New(t.node).RemoveOneOff(ctx, t.id)
	if err != nil && !errdefs.IsNotFound(err) { // its service may have been removed
		fmt.Fprintf(t.p.Err, "warning: the output stays in the log of task %s: %v\n", t.id, err)
	}
}

// run attaches to the task once it is ready, starts it, and returns its result.
func (t oneOff) run(ctx context.Context, o *ExecOptions) (started bool, _ error) {
	if task, err := t.await(ctx, swarm.TaskStateReady); err != nil || state.Terminal(task.Status.State) {
		return false, cmp.Or(err, resultOf(task))
	}
	engine, err := TaskEngine(t.p, t.id)
	if err != nil {
		return false, err
	}
	stream, err := engine.ContainerAttach(ctx, taskContainer,
		container.AttachOptions{Stream: true, Stdin: true, Stdout: true, Stderr: true})
	if err != nil {
		return false, err
	}
	defer stream.Close()
	if !o.Interactive && !o.Tty {
		_ = stream.CloseWrite()
	}
	if err := api.New(t.node).StartOneOff(ctx, t.id); err != nil {
		return false, err
	}
	task, err := t.await(ctx, swarm.TaskStateRunning)
	if err != nil {
		return true, t.lostOutput(err)
	} else if !hasRun(task) {
		return false, resultOf(task)
	}
	broken := relay(ctx, t.p, stream, o, func(ctx context.Context, height, width uint) error {
		return engine.ContainerResize(ctx, taskContainer, container.ResizeOptions{Height: height, Width: width})
	})
	if errors.Is(broken, syscall.EPIPE) {
		return true, errReaderLeft
	}
	ending, cancel := context.WithTimeout(ctx, resultWait)
	defer cancel()
	if task, err = t.await(ending, swarm.TaskStateComplete); err != nil {
		return true, t.lostOutput(errors.New("the connection to the command has ended, and it may still be running"))
	}
	if broken != nil {
		code := pointer.Value(task.Status.ContainerStatus).ExitCode
		return true, &command.StatusError{Code: max(code, 1), Err: t.lostOutput(broken)}
	}
	return true, resultOf(task)
}

// await returns the task when it has reached a state. If that takes longer than a second, it prints the reason.
func (t oneOff) await(ctx context.Context, goal swarm.TaskState) (swarm.Task, error) {
	began := time.Now()
	heard := began
	var told string
	for {
		task, _, err := t.node.TaskInspectWithRaw(ctx, t.id)
		if err == nil {
			heard = time.Now()
		}
		failed := err != nil && !converge.Hiccup(err, heard)
		if failed || state.Rank(task.Status.State) >= state.Rank(goal) {
			return task, err
		}
		why := cmp.Or(task.Status.Err, converge.Preparation(task))
		if why != "" && why != told && time.Since(began) > time.Second {
			told = why
			fmt.Fprintln(t.p.Err, "note: the command has to wait:", output.OneLine(why))
		}
		if err := ctxtime.Sleep(ctx, converge.Poll/2); err != nil {
			return task, err
		}
	}
}

// hasRun reports whether a task's program has started, so that its output will have an end.
func hasRun(t swarm.Task) bool {
	switch reason.TaskErr(&t).Code {
	case reason.Exited, reason.Killed, reason.NeverHealthy:
		return true
	}
	return t.Status.State == swarm.TaskStateRunning || t.Status.State == swarm.TaskStateComplete
}

// resultOf returns nil for a task that has completed. Otherwise the error has the task's exit code, or 1.
func resultOf(t swarm.Task) error {
	code := pointer.Value(t.Status.ContainerStatus).ExitCode
	switch {
	case t.Status.State == swarm.TaskStateComplete:
		return nil
	case reason.TaskErr(&t).Code == reason.Exited && code != 0:
		return &command.StatusError{Code: code}
	case t.Status.State == swarm.TaskStateShutdown && t.Status.Err == "":
		t.Status.Err = "its service was removed or stopped, its volume has moved, or it could not start in time"
	}
	return &command.StatusError{Code: max(code, 1),
		Err: fmt.Errorf("the command has not completed: %s", strings.TrimPrefix(t.Status.Err, "task: "))}
}
