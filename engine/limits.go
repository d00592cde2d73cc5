package engine

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/errdefs"
	"github.com/docker/go-units"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/cgroup"
	"github.com/meshswarm/meshswarm/engine/native"
	"github.com/meshswarm/meshswarm/engine/shim"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/usage"
)

// minMemory is the lowest limit of memory, as in Docker.
const minMemory = 6 << 20

// checkLimits rejects limits that this machine cannot enforce.
func checkLimits(r container.Resources) error {
	switch {
	case r.Memory > 0 && r.Memory < minMemory:
		//lint:ignore ST1005 Docker's text
		return errdefs.InvalidParameter(errors.New("Minimum memory limit allowed is 6MB"))
	case (r.NanoCPUs > 0 || r.CPUQuota > 0) && !cgroup.Find().Has("cpu"):
		return errdefs.NotImplemented(errors.New("the built-in container engine cannot limit processors on this " +
			"machine: that takes systemd and control groups of version 2 (`meshswarm doctor` says what is missing)"))
	}
	return nil
}

// initThreads is how many threads our init process may need, as a Go program. Docker's init has a single thread.
const initThreads = 10

// limits returns a container's resource limits, with the limit on processes raised for the threads of its init process.
func (c *ctr) limits() container.Resources {
	r := c.HostConfig.Resources
	hasInit := c.HostConfig.Init != nil && *c.HostConfig.Init
	limitsPids := r.PidsLimit != nil && *r.PidsLimit > 0
	if hasInit && limitsPids {
		r.PidsLimit = new(*r.PidsLimit + initThreads)
	}
	return r
}

// oomScore returns a container's oom_score_adj: above the node's, so that the kernel ends containers first. Only root
// may choose a lower one.
func oomScore(wanted int) *int {
	data, _ := os.ReadFile("/proc/self/oom_score_adj")
	own, _ := strconv.Atoi(strings.TrimSpace(string(data)))
	if wanted == 0 || os.Getuid() != 0 {
		wanted = min(1000, max(wanted, own+100))
	}
	return &wanted
}

// lowerUlimits lowers a new container's ulimits to the most that the node can grant, and returns a warning for each one
// lowered. It skips containers in gVisor, whose ulimits do not depend on the machine's.
func (rt *runtimes) lowerUlimits(c *ctr) (warnings []string) {
	if rt.of(c) == nil {
		return nil
	}
	bounds := usage.MaxUlimits(machineRoot)
	c.HostConfig.Ulimits = slices.Clone(c.HostConfig.Ulimits) // the steps of a build share theirs
	for i, u := range c.HostConfig.Ulimits {
		if most, bounded := bounds[strings.ToLower(u.Name)]; bounded && uint64(u.Hard) > most {
			c.HostConfig.Ulimits[i] = &container.Ulimit{
				Name: u.Name, Soft: int64(min(uint64(u.Soft), most)), Hard: int64(most),
			}
			warnings = append(warnings, fmt.Sprintf("the ulimit %s is lowered to the node's own, %d: for more, raise "+
				"that (limits.conf, or Limit%s in the node's unit)", u, most, strings.ToUpper(u.Name)))
		}
	}
	return warnings
}

// raiseLimits gives a container's shim the limits above the node's own that the container asks for. Only root can, and
// only from outside of the user namespace.
func raiseLimits(c *ctr, shim int) error {
	for _, u := range c.HostConfig.Ulimits {
		var limit unix.Rlimit
		resource := native.Resource(strings.ToUpper(u.Name))
		if err := unix.Prlimit(shim, resource, nil, &limit); err != nil || uint64(u.Hard) <= limit.Max {
			continue
		}
		if unix.Prlimit(shim, resource, &unix.Rlimit{Cur: limit.Cur, Max: uint64(u.Hard)}, nil) != nil {
			return errdefs.InvalidParameter(fmt.Errorf("the ulimit %s is above the node's own, %d: ask for less, "+
				"or raise that (limits.conf, or Limit%s in the node's unit)", u, limit.Max, strings.ToUpper(u.Name)))
		}
	}
	if score := c.HostConfig.OomScoreAdj; score < 0 && os.Getuid() == 0 {
		return os.WriteFile(fmt.Sprintf("/proc/%d/oom_score_adj", shim), []byte(strconv.Itoa(score)), 0)
	}
	return nil
}

// leastMemory returns the amount of available memory below which the kernel may soon start to kill processes.
func leastMemory(total int64) int64 { return min(512<<20, max(64<<20, total/50)) }

// memoryGuard ends the container that uses the most memory above its reservation when the machine has hardly any left.
// Otherwise the kernel would choose a process, maybe the node's.
type memoryGuard struct {
	table *containerTable
	log   *slog.Logger
}

func (g *memoryGuard) run(ctx context.Context) error {
	for wait := time.Second; ctxtime.Sleep(ctx, wait) == nil; {
		wait = ctxtime.UntilAligned(time.Second)
		if !g.table.anyRuns() {
			continue
		}
		total, available := memory()
		least := leastMemory(total)
		if available < least {
			g.free(ctx, available, least)
		}
		wait = min(wait, shim.UntilGrown(available-least))
	}
	return nil
}

// anyRuns reports whether a container runs. It does not look at stopped ones again until something has changed.
func (t *containerTable) anyRuns() bool {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.noneRuns {
		return false
	}
	for _, c := range t.all {
		if c.Running {
			return true
		}
	}
	t.noneRuns = true
	return false
}

// free kills the container that uses the most memory above its reservation, if that would raise the available memory to
// least.
func (g *memoryGuard) free(ctx context.Context, available, least int64) {
	var largest *ctr
	var most int64
	short := usage.OwnMemory(machineRoot)
	for _, c := range g.table.running() {
		u := shim.Usage{Pid: c.pid}
		used, err := u.Read(0)
		over := used - c.HostConfig.MemoryReservation
		if err == nil && over > most && short.Counts(machineRoot, c.pid) {
			largest, most = c.ctr, over
		}
	}
	if largest == nil || available+most < least {
		return // others use the memory
	}
	reason := fmt.Sprintf("out of memory: the machine had only %s left, and of its containers this one used most, %s "+
		"more than it reserves", units.BytesSize(float64(available)), units.BytesSize(float64(most)))
	g.log.Warn("end a container, because the machine has hardly any memory left", "container", largest.Name,
		"available", available, "used", most)
	ctx, cancel := context.WithTimeout(ctx, startTime)
	defer cancel()
	if err := largest.shim().EndForMemory(ctx, reason); err != nil {
		g.log.Warn("end a container for its memory", "container", largest.Name, "err", err)
		return
	}
	_ = g.table.awaitEnd(ctx, largest)
}

// Memory returns the bytes that a container uses, in gVisor or not, given its first process; 0 if that is not known.
func Memory(pid int) uint64 {
	u := shim.Usage{Pid: pid}
	used, _ := u.Read(0)
	return uint64(used)
}

// running is a container that runs, and the ID of its first process.
type running struct {
	*ctr
	pid int
}

// running returns the containers that run in the runtime.
func (t *containerTable) running() (out []running) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range t.all {
		if c.Running && !c.Direct && c.Pid != 0 {
			out = append(out, running{c, c.Pid})
		}
	}
	return out
}

// memory returns the machine's memory, or the share of the node's control group, and how much of it programs can still
// get, swap space included, in bytes.
func memory() (total, available int64) {
	m := usage.OwnMemory(machineRoot)
	return int64(m.Total), int64(m.Available + m.Swap)
}
