package native

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/descriptors"
)

// InitPath is where this program is mounted in a container that needs it, whatever its runtime is.
const InitPath = "/dev/init"

// Init returns the command line that runs a command below an init process, which passes on signals and waits for
// orphans.
func Init(command []string) []string { return append([]string{InitPath, "--"}, command...) }

// ReadOnly changes a process so that it starts as root with the capabilities in all, makes the root file system
// read-only, and only then takes on its own user, capabilities and command. That is for gVisor, which cannot make mount
// points in a file system that is read-only from the start.
func ReadOnly(p *specs.Process, all []string) error {
	then, err := json.Marshal(specs.Process{User: p.User, Capabilities: p.Capabilities})
	p.Args = append([]string{InitPath, string(then)}, p.Args...)
	p.User, p.Capabilities = specs.User{}, &specs.LinuxCapabilities{Bounding: all, Effective: all, Permitted: all}
	return err
}

// runInit is the process of Init or ReadOnly. Without a command it waits to be killed, and others can enter meanwhile.
func runInit(args []string) error {
	runtime.LockOSThread()
	for len(args) < 2 {
		signal.Ignore(unix.SIGCHLD) // then the kernel reaps orphans
		_ = unix.Pause()
	}
	if err := descriptors.CloseOnExec(); err != nil {
		return err
	}
	if args[0] == "--" {
		return supervise(args[1:])
	}
	c := Config{Process: &specs.Process{}}
	if err := json.Unmarshal([]byte(args[0]), c.Process); err != nil {
		return err
	}
	c.Process.Args, c.Process.Env = args[1:], os.Environ()
	if err := unix.Mount("", "/", "", unix.MS_REMOUNT|unix.MS_RDONLY, ""); err != nil {
		return fmt.Errorf("make the root file system read-only: %w", err)
	}
	if err := c.dropPrivileges(); err != nil {
		return err
	}
	return execute(c.Process)
}

// supervise runs a command, and exits as it does.
func supervise(command []string) error {
	runtime.GOMAXPROCS(1) // its threads count as the container's
	signals := make(chan os.Signal, 64)
	signal.Notify(signals)
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	// The signals of a terminal go to the command alone.
	_, noTerminal := unix.IoctlGetInt(0, unix.TIOCGPGRP)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Foreground: noTerminal == nil}
	if err := cmd.Start(); err != nil {
		return err
	}
	go func() {
		for s := range signals {
			if s != unix.SIGCHLD && s != unix.SIGURG { // Go sends the second to itself
				_ = unix.Kill(cmd.Process.Pid, s.(syscall.Signal))
			}
		}
	}()
	for {
		var status unix.WaitStatus
		switch pid, err := unix.Wait4(-1, &status, 0, nil); {
		case pid == cmd.Process.Pid:
			os.Exit(Code(status))
		case err != nil && !errors.Is(err, unix.EINTR):
			return err
		}
	}
}

// Code returns the exit code of a process as a shell reports it.
func Code(status unix.WaitStatus) int {
	if status.Signaled() {
		return 128 + int(status.Signal())
	}
	return status.ExitStatus()
}
