package pause

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/engine/shim"
)

const (
	// callTimeout bounds one step. A request that is given up early could still pause a container later.
	callTimeout = time.Minute
	// stopTimeout is how long processes may take to stop for a signal.
	stopTimeout = 5 * time.Second
)

// target is a container with its engine.
type target struct {
	Container
	api *client.Client
}

// Resume lets the plan's containers run, whether they are paused or not. Those that have ended are no error.
func (p Plan) Resume() error { return p.each((*target).resume) }

// each does something with all containers at once.
func (p Plan) each(do func(*target, context.Context) error) error {
	api, err := client.NewClientWithOpts(client.FromEnv, client.WithAPIVersionNegotiation(), client.WithHost(p.Engine))
	if err != nil {
		return err
	}
	defer api.Close()
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	errs := make([]error, len(p.Containers))
	var all sync.WaitGroup
	for i, c := range p.Containers {
		all.Go(func() {
			if err := do(&target{c, api}, ctx); err != nil {
				errs[i] = fmt.Errorf("container %s: %w", c.Name, err)
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

func (t *target) pause(ctx context.Context) error {
	if t.Dir != "" {
		s := shim.Client{Dir: t.Dir}
		s.NotePause(true)
		if t.inKernel() {
			return stopProcesses(t.Pid)
		}
		_, err := s.Runtime(ctx, []string{"pause"})
		return err
	}
	err := t.api.ContainerPause(ctx, t.ID)
	// A rootless engine without control groups cannot. Its processes are this account's.
	if err != nil && !cerrdefs.IsConflict(err) && !cerrdefs.IsNotFound(err) && t.reachable() {
		return stopProcesses(t.Pid)
	}
	return err
}

func (t *target) resume(ctx context.Context) error {
	if t.Dir != "" {
		s := shim.Client{Dir: t.Dir}
		defer s.NotePause(false)
		if t.inKernel() {
			continueProcesses(t.Pid)
			return nil
		}
		_, err := s.Runtime(ctx, []string{"resume"})
		if err == nil || !shim.Alive(t.Dir) {
			return nil
		}
		state, unknown := s.Runtime(ctx, []string{"state"})
		if unknown == nil && !bytes.Contains(state, []byte(`"paused"`)) {
			return nil
		}
		return err
	}
	err := t.api.ContainerUnpause(ctx, t.ID)
	if err == nil {
		return nil
	}
	switch found, unknown := t.api.ContainerInspect(ctx, t.ID); {
	case cerrdefs.IsNotFound(unknown):
	case unknown != nil, found.State.Paused:
		return err
	case found.State.Pid == t.Pid && t.reachable():
		continueProcesses(t.Pid)
	}
	return nil
}

// inKernel reports whether a container of the built-in engine runs without gVisor.
func (t *target) inKernel() bool {
	s, err := shim.ReadSpec(t.Dir)
	return err == nil && s.Native != nil
}

// reachable reports whether Pid is the first process of a container here, too, and takes this account's signals. The
// engine may count processes in another namespace.
func (t *target) reachable() bool {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", t.Pid))
	_, ids, _ := strings.Cut(string(status), "\nNSpid:")
	ids, _, _ = strings.Cut(ids, "\n")
	return t.Pid > 1 && strings.HasSuffix(ids, "\t1") && syscall.Kill(t.Pid, 0) == nil
}

// stopProcesses stops a container's processes, parents first so that none sees its child stop, and returns when no
// thread can run any more. One that waits for the disk stops before it leaves the kernel.
func stopProcesses(first int) error {
	if first <= 1 {
		return errors.New("it is just starting")
	}
	signalled := map[int]bool{}
	for until, calm := time.Now().Add(stopTimeout), 0; calm < 2; { // a tracer may be about to let a thread go on
		calm++
		for _, pid := range shim.Processes(first) {
			if !signalled[pid] {
				if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil && !errors.Is(err, syscall.ESRCH) {
					return fmt.Errorf("stop process %d: %w", pid, err)
				}
				signalled[pid], calm = true, 0
			} else if runs(pid) {
				calm = 0
			}
		}
		if time.Now().After(until) {
			return errors.New("its processes do not stop")
		}
		time.Sleep(time.Millisecond)
	}
	return nil
}

// runs reports whether a thread of a process runs, or sleeps until something wakes it.
func runs(pid int) bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
	return slices.ContainsFunc(threads, func(file string) bool {
		stat, _ := os.ReadFile(file)
		state := stat[bytes.LastIndexByte(stat, ')')+1:]
		return bytes.HasPrefix(state, []byte(" R")) || bytes.HasPrefix(state, []byte(" S"))
	})
}

func continueProcesses(first int) {
	if first <= 1 {
		return
	}
	for _, pid := range slices.Backward(shim.Processes(first)) {
		_ = syscall.Kill(pid, syscall.SIGCONT)
	}
}
