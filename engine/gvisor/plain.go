package gvisor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strconv"
	"syscall"
	"time"

	"github.com/google/subcommands"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/control/client"
	"gvisor.dev/gvisor/pkg/control/server"
	"gvisor.dev/gvisor/runsc/boot/sentryapi"
	"gvisor.dev/gvisor/runsc/cmd"
	"gvisor.dev/gvisor/runsc/cmd/util"
	"gvisor.dev/gvisor/runsc/config"
	"gvisor.dev/gvisor/runsc/container"
	"gvisor.dev/gvisor/runsc/flag"
	gsandbox "gvisor.dev/gvisor/runsc/sandbox"
	"gvisor.dev/gvisor/runsc/specutils"

	"github.com/meshswarm/meshswarm/engine/gvisor/sentry"
	"github.com/meshswarm/meshswarm/engine/gvisor/tasknet"
	"github.com/meshswarm/meshswarm/engine/landlock"
	"github.com/meshswarm/meshswarm/engine/shim"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
)

const (
	// sandboxTime is how long the task's sandbox may take to give out its socket pairs.
	sandboxTime = 30 * time.Second
	// endTime is how long a container may take to close its connections after shim.EndSignal.
	endTime = 2 * time.Second
)

// run wraps gVisor's command run, which always makes namespaces. It starts a container without namespaces itself (type
// plain).
type run struct{ *cmd.Run }

// Execute implements subcommands.Command.
func (r run) Execute(ctx context.Context, f *flag.FlagSet, args ...any) subcommands.ExitStatus {
	bundle := f.Lookup("bundle").Value.String()
	s, err := shim.ReadSpec(filepath.Dir(bundle))
	if err != nil {
		return util.Errorf("running container: %v", err)
	} else if s.Plain == nil {
		return r.Run.Execute(ctx, f, args...)
	}
	p := &plain{shim: s, conf: args[0].(*config.Config), boot: sentry.Plain{ID: s.ID, Bundle: bundle}}
	_, p.spec, err = r.FetchSpec(p.conf, f)
	if err == nil {
		*args[1].(*unix.WaitStatus), err = p.run(ctx, f.Lookup("pid-file").Value.String())
	}
	if err != nil {
		return util.Errorf("running container: %v", err) // as gVisor says it, for the shim
	}
	return subcommands.ExitSuccess
}

// plain runs a container without namespaces. It opens all that the sentry and the gofer need, starts both under
// Landlock, and writes gVisor's state file. So gVisor's other commands work as they are.
type plain struct {
	shim shim.Spec
	spec *specs.Spec
	conf *config.Config

	sentry, gofer child
	boot          sentry.Plain
	hints         *sentryapi.PodMountHints
	// control is the path of the sentry's socket.
	control string
}

// child is the sentry or the gofer.
type child struct {
	exec.Cmd
	rules *landlock.Rules
}

// give passes a file to the child, and returns its descriptor number there. start closes the parent's copy.
func (c *child) give(f *os.File) int {
	c.ExtraFiles = append(c.ExtraFiles, f)
	return 2 + len(c.ExtraFiles)
}

// confine creates the child's Landlock rules. They allow its program.
func (c *child) confine(network bool) (err error) {
	if c.rules, err = landlock.New(network); err != nil {
		return err
	}
	return c.rules.AllowProgram(c.Path)
}

// start starts the child with args, followed by last in JSON. The child keeps the capabilities in the mask keep.
func (c *child) start(log *os.File, keep uint32, args []string, last any) error {
	text, err := json.Marshal(last)
	if err != nil {
		return err
	}
	c.Args = append(args, string(text))
	c.Env = []string{"GOGC=off", "GODEBUG=containermaxprocs=0,memprofilerate=0"} // as gVisor starts its sentry
	c.Dir = "/"
	c.Stderr = log
	c.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: unix.SIGKILL}
	err = c.rules.Start(&c.Cmd, keep)
	for _, f := range c.ExtraFiles {
		_ = f.Close()
	}
	return err
}

// stop kills the child, if it runs.
func (c *child) stop() {
	if c.Process != nil {
		_ = c.Process.Kill()
		_ = c.Wait()
	}
}

// run returns when the container has ended.
func (p *plain) run(ctx context.Context, pidFile string) (unix.WaitStatus, error) {
	runtime.LockOSThread() // the children end with the thread that has started them
	end := make(chan os.Signal, 1)
	signal.Notify(end, shim.EndSignal)
	p.control = filepath.Join(p.conf.RootDir, "runsc-"+p.shim.ID+".sock")
	// No PID namespace ends with the sentry, and the machine's first process may not reap what that leaves.
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return 0, err
	}
	defer reapAll()
	defer os.Remove(p.control)
	defer p.gofer.stop()
	defer p.sentry.stop()
	if err := p.start(ctx); err != nil {
		return 0, err
	}
	if err := os.WriteFile(pidFile, []byte(strconv.Itoa(p.sentry.Process.Pid)), 0o600); err != nil {
		return 0, err
	}
	if err := p.call(sentryapi.ContMgrRootContainerStart, &sentryapi.StartRootArgs{CID: p.shim.ID}); err != nil {
		return 0, err
	}
	c, err := p.saveState()
	if err != nil {
		return 0, fmt.Errorf("store the container's state: %w", err)
	}
	defer c.Saver.Destroy()
	go func() {
		<-end
		time.AfterFunc(endTime, func() { _ = p.sentry.Process.Kill() })
		_ = c.SignalContainer(unix.SIGKILL, false) // else the timer ends it
	}()
	time.AfterFunc(time.Second, sandbox.TrimMemory)
	_ = p.sentry.Wait() // its status is the container's
	return unix.WaitStatus(p.sentry.ProcessState.Sys().(syscall.WaitStatus)), nil
}

// reapAll waits for the processes in which the sentry has run the container's code. They are killed when it ends.
func reapAll() {
	for until := time.Now().Add(endTime); time.Now().Before(until); {
		if pid, err := unix.Wait4(-1, nil, unix.WALL|unix.WNOHANG, nil); errors.Is(err, unix.ECHILD) {
			return
		} else if pid <= 0 {
			time.Sleep(time.Millisecond)
		}
	}
}

// start returns when the sentry is ready to start the container's program.
func (p *plain) start(ctx context.Context) error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	p.gofer.Path, p.sentry.Path = program, filepath.Join(filepath.Dir(program), helpers, sentryName)
	if !p.shim.Plain.Unconfined {
		host := p.conf.Network == config.NetworkHost
		if err := errors.Join(p.sentry.confine(host), p.gofer.confine(landlock.NoNetwork)); err != nil {
			return err
		}
	}
	log, err := os.OpenFile(p.conf.PanicLog, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	if err := p.startGofer(log); err != nil {
		return err
	}
	if err := errors.Join(p.openSentryFiles(), p.takeNetwork(ctx)); err != nil {
		return err
	}
	ready, theirs, err := os.Pipe()
	if err != nil {
		return err
	}
	defer ready.Close()
	p.boot.Ready = p.sentry.give(theirs)
	args := append(append([]string{sentry.Name}, p.conf.ToFlags()...), sentry.PlainCommand)
	if err := p.sentry.start(log, 0, args, p.boot); err != nil {
		return err
	}
	if _, err := ready.Read(make([]byte, 1)); err != nil {
		return errors.New("gVisor's kernel has ended at its start") // the shim adds what it has logged
	}
	return nil
}

// openSentryFiles gives the sentry its configuration, its control socket, and the container's input and output.
func (p *plain) openSentryFiles() error {
	spec, err := specutils.CopySpec(p.spec)
	if err != nil {
		return err
	}
	p.boot.Spec = p.sentry.give(spec)
	_ = os.Remove(p.control) // of a container that was killed
	control, err := server.CreateSocket(p.control)
	if err != nil {
		return err
	}
	p.boot.Control = p.sentry.give(os.NewFile(uintptr(control), "control"))
	for fd := range 3 {
		own, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 3)
		if err != nil {
			return err
		}
		p.boot.Stdio = append(p.boot.Stdio, p.sentry.give(os.NewFile(uintptr(own), "stdio")))
	}
	return nil
}

// takeNetwork gives the sentry the task's ends of its sandbox, if it has one.
func (p *plain) takeNetwork(ctx context.Context) error {
	if p.shim.Plain.Sandbox == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, sandboxTime)
	defer cancel()
	ends, err := sandbox.TakeEnds(ctx, p.shim.Plain.Sandbox)
	if err != nil {
		return fmt.Errorf("join the task's networks: %w", err)
	}
	give := p.sentry.give
	n := tasknet.Config{DNSUDP: give(ends.DNSUDP), DNSTCP: give(ends.DNSTCP), Requests: give(ends.Requests)}
	for _, d := range ends.Devices {
		n.Devices = append(n.Devices, tasknet.Device{DeviceSpec: d.DeviceSpec, FD: give(d.File)})
	}
	p.boot.Network = n
	return nil
}

// call calls a method of the sentry that has no result.
func (p *plain) call(method string, arg any) error {
	conn, err := client.ConnectTo(p.control)
	if err != nil {
		return fmt.Errorf("connect to gVisor's kernel: %w", err)
	}
	defer conn.Close()
	return conn.Call(method, arg, nil)
}

// saveState writes the file by which gVisor's commands, and the shim, know that the container runs.
func (p *plain) saveState() (*container.Container, error) {
	id := p.shim.ID
	full := container.FullID{SandboxID: id, ContainerID: id}
	c := &container.Container{
		ID: id, Spec: p.spec, BundleDir: p.boot.Bundle, CreatedAt: time.Now(), Status: container.Running,
		GoferMountConfs: p.boot.Mounts,
		Saver:           container.StateFile{RootDir: p.conf.RootDir, ID: full},
		Sandbox: &gsandbox.Sandbox{
			ID: id, UID: os.Getuid(), GID: os.Getgid(), ControlSocketPath: p.control, MountHints: p.hints,
		},
	}

	// The identities keep gVisor's commands from killing a later process with the same ID.
	var err error
	c.Sandbox.Pid.Store(p.sentry.Process.Pid)
	if c.Sandbox.PidIdentity, err = specutils.ProcessIdentity(p.sentry.Process.Pid); err != nil {
		return nil, err
	}
	if p.gofer.Process != nil {
		c.GoferPid.Store(p.gofer.Process.Pid)
		if c.GoferPidIdentity, err = specutils.ProcessIdentity(p.gofer.Process.Pid); err != nil {
			return nil, err
		}
	}

	if err := c.Saver.LockForNew(); err != nil {
		return nil, err
	}
	defer c.Saver.UnlockOrDie()
	return c, c.Saver.SaveLocked(c)
}
