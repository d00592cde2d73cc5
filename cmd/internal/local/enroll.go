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
	"strconv"
	"strings"
	"time"

	"github.com/adrg/xdg"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent"
	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/enroll"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/nodelock"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/durable"
)

const (
	// startTimeout limits the wait for a node that has just started to leave the state pending.
	startTimeout = 30 * time.Second
	// lockTimeout is how long a request waits for an earlier one.
	lockTimeout = 2 * time.Minute
	// headStart is how long an advertised address may still answer after a fallback address has answered.
	headStart = 3 * time.Second
)

// orNoTasks ends the error for a machine that can run no task.
const orNoTasks = "; for a node without tasks, add --availability drain"

// enrolment is what this machine does for one request of `node add`.
type enrolment struct {
	enroll.Request
	enroll.Result
	o *UpOptions
	// quiet is a Program that discards its output. It is for calling the code of other commands.
	quiet *command.Program
	// binDir is where the binary is installed, and program the binary that runs the node.
	binDir, program string
	// out receives the results that come before the final one.
	out io.Writer
	// undo holds the functions that revert the changes made so far. They run in reverse order.
	undo []func() error
}

// EnrollCommand is the far end of `node add`, with --remove of `node rm`, and with --maintain of `node reboot`. Its
// argument is the directory for the binary.
func EnrollCommand(p *command.Program) *cli.Command {
	var remove, maintain bool
	return &cli.Command{
		Name: "enroll", Hidden: true, Usage: "Set this machine up as a node, from a request on standard input",
		ArgsUsage: "DIRECTORY",
		Flags: []cli.Flag{
			flags.Bool(&maintain, "maintain", "Update or reboot the machine instead"),
			flags.Bool(&remove, "remove", "Remove the node instead"),
		},
		Action: func(c *cli.Context) error {
			if err := command.ExactArgs(c, 1); err != nil {
				return err
			}
			if maintain {
				return serveRequests(c.Context, p, maintenance{out: output.Unfiltered(p.Out)}.answer)
			}
			if remove {
				return serveRequests(c.Context, p, answerRemoval)
			}
			return serveRequests(c.Context, p, func(ctx context.Context, r enroll.Request) (enroll.Result, error) {
				quiet := &command.Program{Out: io.Discard, Err: io.Discard}
				e := enrolment{Request: r, binDir: c.Args().First(), quiet: quiet, out: output.Unfiltered(p.Out)}
				err := e.run(ctx)
				return e.Result, err
			})
		},
	}
}

// serveRequests answers the requests on standard input, up to a final result.
func serveRequests[R any](
	ctx context.Context, p *command.Program, answer func(context.Context, R) (enroll.Result, error),
) error {
	in, out := json.NewDecoder(p.In), output.Unfiltered(p.Out)
	fmt.Fprintf(out, "\n%sready\n", enroll.Mark)
	for {
		var request R
		if err := in.Decode(&request); err != nil {
			return fmt.Errorf("read the request: %w", err)
		}
		result, err := answer(ctx, request)
		if err != nil {
			result.Error = err.Error()
		}
		if err := writeResult(out, result); err != nil || result.Final() {
			return err
		}
	}
}

func writeResult(out io.Writer, result enroll.Result) error {
	text, _ := json.Marshal(result) // all its fields can be encoded
	_, err := fmt.Fprintf(out, "%s%s\n", enroll.Mark, text)
	return err
}

// lockHome locks the home directory, to wait for an earlier run that continues after its login has broken. It proceeds
// without a lock where there is none, as on some network file systems.
func lockHome(ctx context.Context) (unlock func(), _ error) {
	home, err := os.Open(xdg.Home)
	if err != nil {
		return func() {}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, lockTimeout)
	defer cancel()
	for errors.Is(unix.Flock(int(home.Fd()), unix.LOCK_EX|unix.LOCK_NB), unix.EWOULDBLOCK) {
		if ctxtime.Sleep(ctx, 50*time.Millisecond) != nil {
			home.Close()
			return nil, errors.New("an earlier `node add` or `node rm` is still at work there: try again, or end its " +
				"process, which `pgrep -af 'meshswarm.* enroll'` shows")
		}
	}
	return func() { home.Close() }, nil
}

// run carries out the request: it checks the machine, installs and starts the node, and joins the swarm. It
// installs nothing until all checks have passed, and after a failure reverts that unless the node is a member. What
// prepareMachine has changed stays.
func (e *enrolment) run(ctx context.Context) (err error) {
	unlock, err := lockHome(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if err := e.parseUp(); err != nil {
		first, _, _ := strings.Cut(err.Error(), "\n") // without the advice to ask for help there
		return errors.New(first)
	}
	if err := checkOwnDir(e.o.DataDir, leaveAlone); err != nil {
		return err
	}
	if err := checkNotMoved(e.o.DataDir, command.IsRoot()); err != nil {
		return err
	}
	member := agent.ReadLastMembership(e.o.DataDir)
	last, _ := nodelock.LastOwner(e.o.DataDir) // there may be none
	runs := last.Runs(ctx)
	var manager string
	e.Known = member.NodeID != ""
	switch {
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
		if manager, err = e.findManager(ctx); err != nil {
			return fmt.Errorf("it cannot reach a manager at %s (%v): open that port, or give a manager a reachable "+
				"address with --advertise-addr", strings.Join(e.Managers, ", "), err)
		} else if e.WantSurvey {
			e.Survey, e.More = e.survey(manager), true
			return nil
		}
	}
	e.useDefaults()
	if err := e.chooseProgram(e.Known || runs); err != nil {
		return err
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
	if err != nil {
		e.Runtime = nil
	} else if e.NoBoot != "" {
		return config.MarkNoBoot(e.o.DataDir, true)
	}
	if err != nil && agent.ReadLastMembership(e.o.DataDir).NodeID == "" {
		e.ForRoot = slices.DeleteFunc(e.ForRoot, // the others would not have helped
			func(s enroll.RootStep) bool { return s.For != forLinger || !errors.Is(err, errLogout) })
		for _, undo := range slices.Backward(e.undo) {
			err = errors.Join(err, undo())
		}
	}
	return err
}

// chooseProgram sets the binary that runs the node. An existing node keeps its own: replacing that is the job of
// `upgrade`.
func (e *enrolment) chooseProgram(hasNode bool) (err error) {
	e.program, err = exec.LookPath("meshswarm")
	if err == nil && hasNode {
		return nil
	}
	if e.program, err = os.Executable(); err != nil {
		return err
	}
	return checkSharedProgram(filepath.Join(e.binDir, "meshswarm"), e.program)
}

// findManager returns an address at which a manager answers. It prefers those that the managers advertise.
func (e *enrolment) findManager(ctx context.Context) (string, error) {
	advertised := slices.DeleteFunc(slices.Clone(e.Managers),
		func(addr string) bool { return slices.Contains(e.Fallbacks, addr) })
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	fallback := make(chan string, 1)
	go func() {
		addr, err := agent.FindManager(ctx, e.Fallbacks, e.Token)
		fallback <- addr
		if err == nil && ctxtime.Sleep(ctx, headStart) == nil {
			cancel()
		}
	}()
	addr, err := agent.FindManager(ctx, advertised, e.Token)
	if err != nil {
		if other := <-fallback; other != "" {
			return other, nil
		}
	}
	return addr, err
}

// chosen returns the flags that set the node's address and name, now or at its last start.
func (e *enrolment) chosen() config.Flags {
	last, _ := config.Load(e.o.DataDir) // there may be none
	return config.Flags{
		AdvertiseAddr: cmp.Or(e.o.AdvertiseAddr, last.AdvertiseAddr),
		ListenAddr:    cmp.Or(e.o.ListenAddr, last.ListenAddr),
		Hostname:      cmp.Or(e.o.Hostname, last.Hostname),
	}
}

// survey describes the node that this machine would become. manager is the address at which a manager has answered.
func (e *enrolment) survey(manager string) *enroll.Survey {
	f := e.chosen()
	// The node's start reports what is wrong with the flags.
	s, _ := config.NewSettings(config.Config{DataDir: e.o.DataDir, Socket: e.o.Socket, Flags: f})
	found := &enroll.Survey{
		Manager:   manager,
		Addr:      s.Advertise,
		FixedAddr: f.AdvertiseAddr != "" || !s.Listen.Addr().IsUnspecified(),
		Hostname:  s.Hostname,
		FixedName: f.Hostname != "",
	}
	if words := strings.Fields(os.Getenv("SSH_CONNECTION")); len(words) == 4 { // the client's end, then the server's
		port, _ := strconv.ParseUint(words[3], 10, 16)
		found.SSHPort = uint16(port)
	}
	return found
}

// useDefaults adds the request's address and name to the flags, unless the user has chosen others.
func (e *enrolment) useDefaults() {
	s := e.survey("")
	if e.Addr != "" && !s.FixedAddr {
		e.o.AdvertiseAddr, e.Up = e.Addr, append(e.Up, "--advertise-addr="+e.Addr)
	}
	if e.Hostname != "" && !s.FixedName {
		e.o.Hostname, e.Up = e.Hostname, append(e.Up, "--hostname="+e.Hostname)
	}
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
			return fmt.Errorf("%q is not a flag: name the machines first", c.Args().First())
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

// command runs the node's binary, and returns its output. After a failure, the error is its standard error.
func (e *enrolment) command(ctx context.Context, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, e.program, append([]string{"--host", "unix://" + e.o.Socket}, args...)...)
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && len(exit.Stderr) > 0 {
		err = errors.New(strings.TrimSpace(string(exit.Stderr)))
	}
	return out, err
}

// install renames a binary that was sent under a temporary name to "meshswarm", and lists it for `uninstall`.
func (e *enrolment) install() error {
	if filepath.Base(e.program) == "meshswarm" {
		return nil
	}
	to := filepath.Join(e.binDir, "meshswarm")
	list := filepath.Join(filepath.Dir(e.binDir), installedList)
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
		err = writePublicFile(list, "bin/meshswarm\n")
	}
	if err == nil {
		err = os.Rename(e.program, to)
	}
	if err == nil {
		err = durable.SyncDir(e.binDir)
	}
	e.program = to
	return err
}

// join makes the running node a member: it joins at the address manager, or creates a swarm if that is empty.
func (e *enrolment) join(ctx context.Context, manager string) error {
	node, err := command.DialHost("unix://" + e.o.Socket)
	if err != nil {
		return err
	}
	defer node.Close()
	nodeState, err := e.awaitState(ctx, node)
	machine, _ := api.New(node).Machine(ctx) // awaitState reports a node that does not answer
	cannotStart := machine.StartError != "" && !machine.Drained && e.o.Availability != swarm.NodeAvailabilityDrain
	switch {
	case err != nil:
	case nodeState == swarm.LocalNodeStateLocked:
		err = errors.New("it is locked: run `meshswarm swarm unlock` there")
	case e.Known:
	case cannotStart:
		err = errors.New("it cannot run tasks: " + machine.StartError + orNoTasks)
	case manager != "":
		err = node.SwarmJoin(ctx,
			swarm.JoinRequest{RemoteAddrs: []string{manager}, JoinToken: e.Token, Availability: e.o.Availability})
	default:
		_, err = node.SwarmInit(ctx, swarm.InitRequest{
			DefaultAddrPool: e.o.DefaultAddrPool, SubnetSize: uint32(e.o.SubnetSize), Availability: e.o.Availability,
		})
	}
	if err != nil {
		return errors.New(strings.TrimPrefix(err.Error(), "Error response from daemon: "))
	}
	if cannotStart {
		e.Notes = append(e.Notes, "no container can start there, so it gets no tasks: "+machine.StartError)
	}
	if command.AccountSocket() != e.o.Socket {
		e.Socket = e.o.Socket
	}
	e.NodeID = agent.ReadLastMembership(e.o.DataDir).NodeID
	if e.NodeID == "" {
		return errors.New("its node has left the swarm meanwhile: run the command again")
	}
	return nil
}

// awaitState returns the node's state. For a new node it waits while that is pending, because the socket answers before
// the node has looked for its membership.
func (e *enrolment) awaitState(ctx context.Context, node *client.Client) (swarm.LocalNodeState, error) {
	info, err := node.Info(ctx)
	deadline := time.Now().Add(startTimeout)
	for err == nil && !e.Known && info.Swarm.LocalNodeState == swarm.LocalNodeStatePending {
		if !time.Now().Before(deadline) || ctxtime.Sleep(ctx, 50*time.Millisecond) != nil {
			break
		}
		info, err = node.Info(ctx)
	}
	return info.Swarm.LocalNodeState, err
}
