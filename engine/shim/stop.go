package shim

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const (
	// stopPatience is how long processes may take to stop for a signal.
	stopPatience = 5 * time.Second
	stopPoll     = time.Millisecond
)

// StopProcesses pauses a container in the machine's kernel, given its first process. It uses signals, and so needs no
// control group. It returns when no thread can run any more. The caller passes the result, the processes that were
// stopped already, to ContinueProcesses, even after an error.
//
// A process gets SIGSTOP only when its parent has stopped. A parent in waitpid(WUNTRACED) would otherwise act on the
// stop: a shell gives up the job, and su stops itself.
func StopProcesses(ctx context.Context, first int) (already []int, err error) {
	if first <= 1 {
		return nil, errors.New("it is just starting")
	}
	ctx, cancel := context.WithTimeoutCause(ctx, stopPatience, errors.New("its processes do not stop"))
	defer cancel()
	before := map[int]activity{}
	err = stopInOrder(ctx, first, before)
	for pid, was := range before {
		if was.stopped && staysStopped(ctx, pid, was) {
			already = append(already, pid)
		}
	}
	return already, err
}

// stopInOrder stops the processes, and notes what each was doing before its signal.
func stopInOrder(ctx context.Context, first int, before map[int]activity) error {
	signalled := map[int]bool{}
	for calm := 0; ; time.Sleep(stopPoll) {
		unsettled := map[int]bool{}
		for _, pid := range Processes(first) { // parents come first
			now := activityOf(pid)
			if !signalled[pid] {
				before[pid] = now
			}
			if unsettled[now.parent] {
				unsettled[pid] = true
			} else if now.runs || !signalled[pid] { // another process may have continued it
				if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil && !errors.Is(err, syscall.ESRCH) {
					return fmt.Errorf("stop process %d: %w", pid, err)
				}
				signalled[pid], unsettled[pid] = true, true
			}
		}
		calm++
		if len(unsettled) > 0 {
			calm = 0
		}
		if calm == 2 { // after the first calm round, a tracer may be about to let a thread go on
			return nil
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
}

// ContinueProcesses lets a container's processes run again, except some. Children come first: SIGCONT withdraws the
// report of a stop that the parent has not collected.
func ContinueProcesses(first int, except []int) {
	if first <= 1 {
		return
	}
	for _, pid := range slices.Backward(Processes(first)) {
		if !slices.Contains(except, pid) {
			_ = syscall.Kill(pid, syscall.SIGCONT) // it may have been killed
		}
	}
}

// activity is what the threads of a process are doing.
type activity struct {
	parent, tracer int
	// runs: a thread runs, or sleeps until something wakes it. One that waits for the disk does not count, because it
	// stops before it leaves the kernel. stopped: all threads are stopped, by a signal or for their tracer.
	runs, stopped bool
	// switches grows whenever a thread has run.
	switches int
}

func activityOf(pid int) (a activity) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid))
	var states strings.Builder
	for _, file := range threads {
		status, _ := os.ReadFile(file)
		state, _, _ := strings.Cut(value(status, "State:"), " ")
		if state == "" || state == "Z" { // it has ended
			continue
		}
		number := func(key string) int { n, _ := strconv.Atoi(value(status, key)); return n }
		a.parent, a.tracer = number("PPid:"), number("TracerPid:")
		a.switches += number("voluntary_ctxt_switches:")
		states.WriteString(state)
	}

	all := states.String()
	a.runs, a.stopped = strings.ContainsAny(all, "RS"), all != "" && strings.Trim(all, "Tt") == ""
	return a
}

// staysStopped reports whether a process that was seen stopped is waiting for SIGCONT. Under the supervisor, one that
// only waits for the answer to a system call looks the same, until the tracer has nothing left to do. In doubt the
// answer is no, so that a pause leaves no process stopped by mistake.
func staysStopped(ctx context.Context, pid int, was activity) bool {
	for ; activityOf(pid) == was; time.Sleep(stopPoll) {
		if was.tracer == 0 {
			return true
		}
		switch place := sleepsIn(was.tracer); {
		case strings.Contains(place, "do_wait"), strings.Contains(place, "wait4"):
			return activityOf(pid) == was
		case place == "0", inContainer(was.tracer), ctx.Err() != nil: // a debugger in the container is stopped, too
			return false
		}
	}
	return false
}

// sleepsIn returns the kernel function in which a thread sleeps: "" if it is awake, "0" if the kernel does not say.
func sleepsIn(thread int) string {
	const switches = "voluntary_ctxt_switches:"
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", thread))
	place, err := os.ReadFile(fmt.Sprintf("/proc/%d/wchan", thread))
	if err != nil {
		return "0"
	}
	after, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", thread))
	if !strings.HasPrefix(value(after, "State:"), "S") || value(status, switches) != value(after, switches) {
		return ""
	}
	return string(place)
}
