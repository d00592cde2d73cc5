package local

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/adrg/xdg"
	"github.com/docker/docker/api/types/swarm"
	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent"
	"github.com/meshswarm/meshswarm/agent/ctxtime"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/datadir"
	"github.com/meshswarm/meshswarm/cmd/internal/enroll"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/ownapi"
)

// startTimeout is how long a node without a swarm may be pending.
const startTimeout = 30 * time.Second

// enrolment is what this machine does for one request of `node add`.
type enrolment struct {
	enroll.Request
	enroll.Result
	o *UpOptions
	// quiet is for the functions of other commands, whose words are not meant for `node add`.
	quiet *command.Program
	// binDir is where the binary is installed, and program the binary that runs the node.
	binDir, program string
	// undo takes the changes back, the last one first.
	undo []func() error
}

// EnrollCommand is the far end of `node add`. Its argument is the directory for the binary.
func EnrollCommand(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "enroll", Hidden: true, Usage: "Make this machine a node, as standard input says", ArgsUsage: "DIRECTORY",
		Action: func(c *cli.Context) error {
			if err := command.ExactArgs(c, 1); err != nil {
				return err
			}
			in, out := json.NewDecoder(p.In), output.Unfiltered(p.Out)
			fmt.Fprintf(out, "\n%sready\n", enroll.Mark)
			for {
				e := enrolment{binDir: c.Args().First(), quiet: &command.Program{Out: io.Discard, Err: io.Discard}}
				if err := in.Decode(&e.Request); err != nil {
					return fmt.Errorf("read the request: %w", err)
				}
				if err := e.run(c.Context); err != nil {
					e.Error = err.Error()
				}
				answer, _ := json.Marshal(e.Result) // it has only strings and truth values
				if _, err := fmt.Fprintf(out, "%s%s\n", enroll.Mark, answer); err != nil || !e.AskPassword {
					return err
				}
			}
		},
	}
}

// run changes nothing until all checks have passed.
func (e *enrolment) run(ctx context.Context) (err error) {
	// An earlier run goes on after its login has broken. Some network file systems have no such locks.
	if home, err := os.Open(xdg.Home); err == nil {
		defer home.Close()
		_ = unix.Flock(int(home.Fd()), unix.LOCK_EX)
	}
	if err := e.parseUp(); err != nil {
		first, _, _ := strings.Cut(err.Error(), "\n") // without the advice to ask for help there
		return errors.New(first)
	}
	member := agent.ReadLastMembership(e.o.DataDir)
	last, _ := datadir.LastOwner(e.o.DataDir) // there may be none
	runs, manager := last.Runs(ctx), ""
	switch e.Known = member.NodeID != ""; {
	case e.OnlyManager && !member.Manager:
		return nil
	case e.Known && e.SwarmID != "" && member.SwarmID != e.SwarmID:
		return errors.New("it is a node of another swarm: run `meshswarm leave` there first, which removes its tasks")
	case e.Known && e.SwarmID == "" && !member.Manager:
		return errors.New("it is a worker of another swarm: to use that swarm, name one of its managers first")
	case e.Known || e.SwarmID == "":
	case e.Version != command.Version:
		return fmt.Errorf("the binary for it is of version %s, and the swarm runs %s: name that with --release",
			command.Version, e.Version)
	default:
		if manager, err = agent.FindManager(ctx, e.Managers, e.Token); err != nil {
			return fmt.Errorf("it reaches no manager at %s (%v): open that port, or give a manager an address that "+
				"it reaches with --advertise-addr", strings.Join(e.Managers, ", "), err)
		}
	}
	// A node that is there keeps its binary: replacing that is the job of `upgrade`.
	if e.program, err = exec.LookPath("meshswarm"); err != nil || !e.Known && !runs {
		if e.program, err = os.Executable(); err != nil {
			return err
		}
	}
	if runs {
		e.o.Socket = last.Socket
	}
	if err := e.prepareMachine(ctx, last.Socket == ""); err != nil {
		return err
	}
	if err = e.startNode(ctx, runs); err == nil {
		err = e.join(ctx, manager)
	}
	if err != nil && agent.ReadLastMembership(e.o.DataDir).NodeID == "" {
		e.ForRoot = nil // none of them would have helped
		for _, undo := range slices.Backward(e.undo) {
			err = errors.Join(err, undo())
		}
	}
	return err
}

// parseUp reads the flags for `up`.
func (e *enrolment) parseUp() error {
	e.o = NewUpOptions()
	app := &cli.App{Name: "meshswarm up", Flags: e.o.flags(), Writer: io.Discard, HideHelp: true,
		ExitErrHandler: func(*cli.Context, error) {}}
	app.Action = func(c *cli.Context) error {
		for _, name := range []string{"join", "token", "token-file", "no-swarm", "force-new-cluster", "ready-fd"} {
			if c.IsSet(name) {
				return fmt.Errorf("--%s is not for `node add`", name)
			}
		}
		if c.NArg() > 0 {
			return fmt.Errorf("%q is no flag: name the machines first", c.Args().First())
		}
		e.o.useLast(c.IsSet)
		return e.o.normalize(nil)
	}
	args, err := command.Arrange(app, append([]string{"up"}, e.Up...))
	if err != nil {
		return err
	}
	return app.Run(args)
}

// command runs the node's binary, and returns its output. The error has its words.
func (e *enrolment) command(ctx context.Context, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, e.program, append([]string{"--host", "unix://" + e.o.Socket}, args...)...)
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && len(exit.Stderr) > 0 {
		err = errors.New(strings.TrimSpace(string(exit.Stderr)))
	}
	return out, err
}

// install gives a binary that was sent its name, and lists it for `uninstall`.
func (e *enrolment) install() error {
	if filepath.Base(e.program) == "meshswarm" {
		return nil
	}
	to, list := filepath.Join(e.binDir, "meshswarm"), filepath.Join(filepath.Dir(e.binDir), installedList)
	for _, path := range []string{to, list} {
		if _, err := os.Lstat(path); err != nil {
			e.undo = append(e.undo, func() error { return os.RemoveAll(path) })
		}
	}
	f, err := os.Open(e.program)
	if err != nil {
		return err
	}
	err = errors.Join(f.Sync(), f.Close(), os.MkdirAll(filepath.Dir(list), 0o755))
	if _, none := os.Stat(list); err == nil && none != nil {
		err = os.WriteFile(list, []byte("bin/meshswarm\n"), 0o644)
	}
	if err == nil {
		err = os.Rename(e.program, to)
	}
	e.program = to
	return err
}

// startNode has the node run, now and after each boot. A new one starts without a swarm: it may have to start again,
// in its unit, and a manager of a locked swarm would then need the key.
func (e *enrolment) startNode(ctx context.Context, runs bool) error {
	if err := e.install(); err != nil {
		return fmt.Errorf("install the binary: %w", err)
	}
	if runs && len(e.Up) > 0 {
		e.Notes = append(e.Notes, "its node was running, and keeps its flags")
	}
	if !runs {
		if e.o.Socket == command.DefaultSocket() && logoutWarning(e.o.Socket) != "" {
			e.o.Socket = filepath.Join(xdg.StateHome, "meshswarm", "run", "meshswarm", "meshswarm.sock")
		}
		_, isNew := os.Stat(e.o.DataDir)
		e.undo = append(e.undo, func() error { return e.stopNode(context.WithoutCancel(ctx), isNew != nil) })
		args := append([]string{"up", "--detach", "--no-swarm"}, e.Up...)
		if _, err := e.command(ctx, append(args, "--socket", e.o.Socket)...); err != nil {
			return err
		}
	}
	if bootStatus(ctx) == "" {
		e.undo = append(e.undo, func() error { return bootOff(context.WithoutCancel(ctx), starters()) })
	}
	if _, err := e.command(ctx, "boot", "on", "--data-dir", e.o.DataDir); err != nil {
		e.Notes = append(e.Notes, "`meshswarm boot on` has failed: "+err.Error())
		return nil
	}
	if e.Known && runs {
		return nil
	}
	return e.moveToUnit(ctx, newSystemd())
}

// moveToUnit has systemd run the node instead of this login, whose processes it may kill at the logout.
func (e *enrolment) moveToUnit(ctx context.Context, s systemd) error {
	last, err := datadir.LastOwner(e.o.DataDir)
	if err != nil || s.status(ctx) == "" || !s.lingers(ctx) || s.runs(ctx, last.PID) {
		return err
	}
	node, err := command.DialHost("unix://" + e.o.Socket)
	if err != nil {
		return err
	}
	defer node.Close()
	if err := cmp.Or(unix.Kill(last.PID, unix.SIGTERM), awaitExit(ctx, node)); err != nil {
		return err
	}
	if _, err := s.control(ctx, "start", unitName); err != nil {
		return err
	}
	return awaitUnit(ctx, e.quiet, s, e.o)
}

// stopNode stops a node that has not joined, and removes it if it is new.
func (e *enrolment) stopNode(ctx context.Context, isNew bool) error {
	last, err := datadir.LastOwner(e.o.DataDir)
	switch {
	case isNew && err != nil: // only its log is there
		return os.RemoveAll(e.o.DataDir)
	case isNew:
		return removeNode(ctx, e.quiet, e.o.DataDir, last, true)
	case last.Runs(ctx):
		return unix.Kill(last.PID, unix.SIGTERM)
	}
	return nil
}

// join makes the running node a member, at a manager or else of a new swarm.
func (e *enrolment) join(ctx context.Context, manager string) error {
	node, err := command.DialHost("unix://" + e.o.Socket)
	if err != nil {
		return err
	}
	defer node.Close()
	// The socket answers before the node has looked for its membership.
	info, err := node.Info(ctx)
	for end := time.Now().Add(startTimeout); err == nil && info.Swarm.LocalNodeState == swarm.LocalNodeStatePending &&
		!e.Known && time.Now().Before(end) && ctxtime.Sleep(ctx, 50*time.Millisecond) == nil; {
		info, err = node.Info(ctx)
	}
	switch {
	case err != nil:
	case info.Swarm.LocalNodeState == swarm.LocalNodeStateLocked:
		err = errors.New("it is locked: run `meshswarm swarm unlock` there")
	case e.Known:
	case manager != "":
		err = node.SwarmJoin(ctx, swarm.JoinRequest{RemoteAddrs: []string{manager}, JoinToken: e.Token})
	default:
		_, err = node.SwarmInit(ctx,
			swarm.InitRequest{DefaultAddrPool: e.o.DefaultAddrPool, SubnetSize: uint32(e.o.SubnetSize)})
	}
	if err != nil {
		return errors.New(strings.TrimPrefix(err.Error(), "Error response from daemon: "))
	}
	if machine, _ := ownapi.New(node).Machine(ctx); machine.StartError != "" {
		e.Notes = append(e.Notes, "no container can start there, so it gets no tasks: "+machine.StartError)
	}
	if command.AccountSocket() != e.o.Socket {
		e.Socket = e.o.Socket
	}
	if e.NodeID = agent.ReadLastMembership(e.o.DataDir).NodeID; e.NodeID == "" {
		return errors.New("its node has left the swarm meanwhile: run the command again")
	}
	return nil
}
