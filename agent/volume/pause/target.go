package pause

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/engine/shim"
)

// callTimeout bounds one step. A request that is given up early could still pause a container later.
const callTimeout = time.Minute

// target is a container with its engine.
type target struct {
	Container
	api *client.Client
}

// Resume lets the plan's containers run, whether they are paused or not. Those that have ended are no error.
func (p Plan) Resume() error { return p.resume(nil) }

// resume is Resume for a caller that knows which processes were stopped before the pause. Those stay stopped.
func (p Plan) resume(stopped []int) error {
	return p.each(func(t *target, ctx context.Context) error { return t.resume(ctx, stopped) })
}

// pause pauses the plan's containers, and returns the processes that were stopped already. It stops no more processes
// when budget has ended, which is no error.
func (p Plan) pause(budget context.Context) (stopped []int, err error) {
	var mu sync.Mutex
	stop := func(first int) error {
		already, err := shim.StopProcesses(budget, first)
		mu.Lock()
		defer mu.Unlock()
		stopped = append(stopped, already...)
		if errors.Is(err, context.DeadlineExceeded) {
			return nil
		}
		return err
	}
	err = p.each(func(t *target, ctx context.Context) error { return t.pause(ctx, stop) })
	return stopped, err
}

// each does something with all containers at once.
func (p Plan) each(do func(*target, context.Context) error) error {
	withoutProxy := func(c *client.Client) error {
		c.HTTPClient().Transport.(*http.Transport).Proxy = nil // WithHost refuses any other transport
		return nil
	}
	api, err := client.NewClientWithOpts(client.FromEnv, client.WithAPIVersionNegotiation(), client.WithHost(p.Engine),
		withoutProxy)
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

func (t *target) pause(ctx context.Context, stopProcesses func(first int) error) error {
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
	if err == nil || cerrdefs.IsConflict(err) || cerrdefs.IsNotFound(err) {
		return err
	}
	// A rootless engine without control groups cannot pause, but its processes belong to this account.
	if t.reachable() {
		return stopProcesses(t.Pid)
	}
	return err
}

func (t *target) resume(ctx context.Context, stopped []int) error {
	if t.Dir != "" {
		s := shim.Client{Dir: t.Dir}
		defer s.NotePause(false)
		if t.inKernel() {
			shim.ContinueProcesses(t.Pid, stopped)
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
		shim.ContinueProcesses(t.Pid, stopped)
	}
	return nil
}

// inKernel reports whether a container of the built-in engine runs without gVisor.
func (t *target) inKernel() bool {
	s, err := shim.ReadSpec(t.Dir)
	return err == nil && s.Native != nil
}

// reachable reports whether Pid is the first process of a container in this process's PID namespace, too, and accepts
// this account's signals. The engine may report PIDs of another namespace.
func (t *target) reachable() bool {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", t.Pid))
	_, ids, _ := strings.Cut(string(status), "\nNSpid:")
	ids, _, _ = strings.Cut(ids, "\n")
	return t.Pid > 1 && strings.HasSuffix(ids, "\t1") && syscall.Kill(t.Pid, 0) == nil
}
