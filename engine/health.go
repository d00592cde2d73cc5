package engine

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/api/types/backend"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/events"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/lag"
)

// Docker's defaults for health checks.
const (
	healthInterval      = 30 * time.Second
	healthTimeout       = 30 * time.Second
	healthStartInterval = 5 * time.Second
	healthLaunch        = 30 * time.Second // to start the process
	healthRetries       = 3
	keptChecks          = 5
	maxCheckOutput      = 4096
)

// earlyChecks are the delays before the first checks, for which Docker waits a whole interval. Most programs are ready
// by then, and their tasks need not wait longer for requests. A failure of these checks does not count.
var earlyChecks = []time.Duration{100 * time.Millisecond, 400 * time.Millisecond}

func (c *ctr) hasCheck() bool {
	h := c.Config.Healthcheck
	return h != nil && len(h.Test) > 0 && h.Test[0] != "NONE"
}

// healthChecker runs health checks as execs, and notes their results in the table.
type healthChecker struct {
	table *containerTable
	execs *execs
	slots checkSlots
}

func newHealthChecker(table *containerTable, execs *execs) healthChecker {
	return healthChecker{table: table, execs: execs, slots: newCheckSlots(lag.Process)}
}

// run runs a container's health checks until ctx ends.
func (hc *healthChecker) run(ctx context.Context, c *ctr) {
	h := c.Config.Healthcheck
	if !c.hasCheck() {
		return
	}
	command := h.Test[1:]
	if h.Test[0] == "CMD-SHELL" {
		shell := []string(c.Config.Shell)
		if len(shell) == 0 {
			shell = []string{"/bin/sh", "-c"}
		}
		command = append(slices.Clone(shell), strings.Join(command, " "))
	}
	hc.table.change(c, func() { c.health = &container.Health{Status: container.Starting} })
	begun := time.Now()
	for n := 0; ; n++ {
		early := n < len(earlyChecks) && hc.status(c) == container.Starting
		starting := time.Since(begun) < h.StartPeriod && hc.status(c) == container.Starting
		wait := cmp.Or(h.Interval, healthInterval)
		if starting {
			wait = min(wait, cmp.Or(h.StartInterval, healthStartInterval))
		}
		if early {
			wait = min(wait, earlyChecks[n])
		}
		if ctxtime.Sleep(ctx, wait) != nil {
			return
		}
		release, err := hc.slots.acquire(ctx)
		if err != nil {
			return
		}
		r := hc.check(ctx, c, command, cmp.Or(h.Timeout, healthTimeout))
		release()
		if ctx.Err() != nil {
			return
		}
		if r.ExitCode != 0 && c.shim().PausedSince(r.Start) {
			continue
		}
		hc.note(c, r, early || time.Since(begun) < h.StartPeriod)
	}
}

func (hc *healthChecker) status(c *ctr) string {
	hc.table.mu.Lock()
	defer hc.table.mu.Unlock()
	if c.health == nil {
		return container.NoHealthcheck
	}
	return c.health.Status
}

// check runs one check.
func (hc *healthChecker) check(
	ctx context.Context, c *ctr, command []string, limit time.Duration,
) *container.HealthcheckResult {
	r := &container.HealthcheckResult{Start: time.Now(), ExitCode: -1}
	ctx, runs, cancel := withCheckTimeout(ctx, lag.Process, limit)
	defer cancel()
	options := &container.ExecOptions{Cmd: command, AttachStdout: true, AttachStderr: true}
	id, err := hc.execs.create(c.ID, options, runs)
	var out limitedBuffer
	if err == nil {
		err = hc.execs.ContainerExecStart(ctx, id, backend.ExecStartConfig{Stdout: &out, Stderr: &out})
	}
	r.End, r.Output = time.Now(), out.String()
	switch {
	case err == nil: // it has exited in time, even if a process that it has left behind has delayed its output
		if x, err := hc.execs.ContainerExecInspect(id); err == nil && x.ExitCode != nil {
			r.ExitCode = *x.ExitCode
		}
	case ctx.Err() != nil:
		r.Output = "Health check exceeded timeout (" + limit.String() + "): " + r.Output
	default:
		r.Output = err.Error()
	}
	return r
}

// withCheckTimeout returns the context of a check. As in Docker, its timeout begins when the process has started, which
// the caller reports with runs. Time that the node loses does not count. Calls of runs and cancel must not overlap.
func withCheckTimeout(ctx context.Context, m *lag.Meter, limit time.Duration) (_ context.Context, runs, cancel func()) {
	ctx, expire := context.WithCancel(ctx)
	stop := m.AfterFunc(max(limit, healthLaunch), expire)
	runs = func() {
		stop()
		stop = m.AfterFunc(limit, expire)
	}
	cancel = func() {
		stop()
		expire()
	}
	return ctx, runs, cancel
}

// note changes the container's health by the result of a check. Failures while it starts do not count.
func (hc *healthChecker) note(c *ctr, r *container.HealthcheckResult, starting bool) {
	retries := cmp.Or(c.Config.Healthcheck.Retries, healthRetries)
	hc.table.mu.Lock()
	if c.health == nil { // it has ended
		hc.table.mu.Unlock()
		return
	}
	next := *c.health
	next.Log = append(slices.Clone(next.Log[max(0, len(next.Log)-keptChecks+1):]), r)
	switch {
	case r.ExitCode == 0:
		next.FailingStreak, next.Status = 0, container.Healthy
	case starting && next.Status == container.Starting:
	default:
		next.FailingStreak++
		if next.FailingStreak >= retries {
			next.Status = container.Unhealthy
		}
	}
	changed := next.Status != c.health.Status
	c.health = &next
	if changed {
		c.settle()
	}
	hc.table.changeLocked(c)
	hc.table.mu.Unlock()
	if changed {
		hc.table.emit(c, events.Action("health_status: "+next.Status), nil)
	}
}

// limitedBuffer keeps the beginning of a check's output.
type limitedBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (b *limitedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.buf.Write(p[:min(len(p), maxCheckOutput-b.buf.Len())])
	return len(p), nil
}

func (b *limitedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}
