package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// guard runs a command, and returns its exit code when all processes that it has started are gone, daemons included.
// Leftover processes get SIGTERM, and SIGKILL after the grace period. With strict, a command that succeeds still counts
// as failed unless its processes end by themselves within the grace period.
//
// This process adopts the orphans and waits for all its children, so it can guard only one command.
func guard(command []string, strict bool, grace time.Duration, out io.Writer) (int, error) {
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return 0, fmt.Errorf("become a subreaper: %w", err)
	}
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT, syscall.SIGHUP)
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	go func() {
		for s := range signals {
			_ = cmd.Process.Signal(s) // it may have ended
		}
	}()
	exit, gone := make(chan int, 1), make(chan struct{})
	go reap(cmd.Process.Pid, exit, gone)
	goneWithin := func(limit time.Duration) bool {
		select {
		case <-gone:
			return true
		case <-time.After(limit):
			return false
		}
	}
	code := <-exit
	strict = strict && code == 0
	if strict && goneWithin(grace) {
		return 0, nil
	}
	left := signalDescendants(syscall.SIGTERM)
	for limit := grace; !goneWithin(limit); limit = 100 * time.Millisecond {
		if len(signalDescendants(syscall.SIGKILL)) == 0 {
			break // the rest belongs to another account
		}
	}
	if strict && len(left) > 0 {
		fmt.Fprintf(out, "these processes were left running:\n  %s\n", strings.Join(left, "\n  "))
		code = 1
	}
	return code, nil
}

// cpuLine is the format in which guard reports the processor time of a package's tests to the recorder (stage.go).
const cpuLine = "processor time: %f s\n"

// childrenCPU returns the processor time of all descendants that have ended.
func childrenCPU() time.Duration {
	var used syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_CHILDREN, &used) // the arguments are right
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}

// reap waits for all children. It sends the exit code of the process child to exit, encoded as a shell would, and
// closes gone when no child is left.
func reap(child int, exit chan<- int, gone chan<- struct{}) {
	for {
		var status syscall.WaitStatus
		switch pid, err := syscall.Wait4(-1, &status, syscall.WALL, nil); {
		case err == syscall.ECHILD:
			close(gone)
			return
		case pid == child && status.Signaled():
			exit <- 128 + int(status.Signal())
			child = 0
		case pid == child:
			exit <- status.ExitStatus()
			child = 0
		}
	}
}

// signalDescendants signals the descendants of this process, and describes those that got the signal.
func signalDescendants(sig syscall.Signal) (signalled []string) {
	all, _ := procfs.AllProcs() // without /proc there is nobody to find
	children := map[int][]procfs.Proc{}
	for _, p := range all {
		if stat, err := p.Stat(); err == nil {
			children[stat.PPID] = append(children[stat.PPID], p)
		}
	}
	for queue := children[os.Getpid()]; len(queue) > 0; queue = append(queue[1:], children[queue[0].PID]...) {
		args, _ := queue[0].CmdLine() // a process that is ending has none
		if syscall.Kill(queue[0].PID, sig) == nil {
			signalled = append(signalled, fmt.Sprintf("%d %.200s", queue[0].PID, strings.Join(args, " ")))
		}
	}
	return signalled
}
