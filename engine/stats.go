package engine

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/api/types/backend"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/errdefs"

	"github.com/meshswarm/meshswarm/engine/shim"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/usage"
)

// ContainerTop implements Docker's container backend. gVisor has columns of its own.
func (in *inspector) ContainerTop(name, _ string) (*container.TopResponse, error) {
	c, err := in.table.find(name)
	if err != nil {
		return nil, err
	} else if !in.table.current(c).Running || c.Direct {
		return nil, errdefs.Conflict(fmt.Errorf("container %s is not running", name))
	}
	if in.table.nativePid(c) != 0 {
		return topOf(in.processes(c)), nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), startTime)
	defer cancel()
	out, err := c.shim().Runtime(ctx, []string{"ps", "--format", "table"})
	if err != nil {
		return nil, err
	}
	top := &container.TopResponse{}
	for line := range strings.Lines(string(out)) {
		fields := strings.Fields(line)
		if len(fields) == 0 {
			continue
		}
		if top.Titles == nil {
			top.Titles = fields
			continue
		}
		if n := len(top.Titles); len(fields) > n { // the command's arguments
			fields = append(fields[:n-1], strings.Join(fields[n-1:], " "))
		}
		top.Processes = append(top.Processes, fields)
	}
	return top, nil
}

// runtimeStats are the statistics of runsc and runc events.
type runtimeStats struct {
	Data struct {
		Pids struct {
			Current uint64 `json:"current"`
		} `json:"pids"`
	} `json:"data"`
}

const (
	// countInterval is how often the processes in gVisor are counted: each time takes a process of its own.
	countInterval = 10 * time.Second
	countTimeout  = 5 * time.Second
)

// countProcesses returns the number of processes that a container has in gVisor, 0 if that is unknown.
func (c *ctr) countProcesses(ctx context.Context) uint64 {
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	text, err := c.shim().Runtime(ctx, []string{"events", "--stats"})
	var r runtimeStats
	if err != nil || json.Unmarshal(text, &r) != nil {
		return 0
	}
	return r.Data.Pids.Current
}

// ContainerStats implements Docker's container backend.
func (in *inspector) ContainerStats(ctx context.Context, name string, o *backend.ContainerStatsConfig) error {
	c, err := in.table.find(name)
	if err != nil {
		return err
	}
	out := o.OutStream()
	enc := json.NewEncoder(out)
	var last container.CPUStats
	var lastRead, counted time.Time
	var pids uint64
	for {
		s := container.StatsResponse{
			ID: c.ID, Name: "/" + c.Name, Read: time.Now(), PreRead: lastRead, PreCPUStats: last,
		}
		addStats(in.processes(c), &s) // gVisor's own value includes the time in which it waits
		if in.table.nativePid(c) == 0 {
			if !c.Direct && time.Since(counted) > countInterval {
				pids, counted = c.countProcesses(ctx), time.Now()
			}
			s.PidsStats.Current = pids
		}
		s.MemoryStats = in.memoryStats(c)
		cpu := usage.ReadCPU(machineRoot)
		s.CPUStats.SystemUsage, s.CPUStats.OnlineCPUs = cpu.Busy+cpu.Idle, uint32(cpu.Cores)
		// A client that asks for one answer wants a difference, so it gets the second reading.
		if ready := o.Stream || o.OneShot || !lastRead.IsZero(); ready && (enc.Encode(s) != nil || !o.Stream) {
			return nil
		}
		last, lastRead = s.CPUStats, s.Read
		if ctxtime.Sleep(ctx, time.Second) != nil {
			return nil
		}
	}
}

// memoryStats returns the container's memory in Docker's form: the usage that its limit bounds.
func (in *inspector) memoryStats(c *ctr) container.MemoryStats {
	u, limit := shim.Usage{Pid: in.table.current(c).Pid}, c.HostConfig.Memory
	if u.Pid == 0 || c.Direct {
		return container.MemoryStats{}
	}
	used, _ := u.Read(0)
	if limit == 0 {
		limit, _ = memory()
	}
	return container.MemoryStats{Usage: uint64(used), Limit: uint64(limit)}
}

// machineRoot has the machine's /proc.
var machineRoot = os.DirFS("/")

// process is a process on the machine that belongs to a container.
type process struct {
	usage.Process
	pid string
}

// processes returns the machine's processes of a container. In gVisor these are the sentry and those that it has
// started.
func (in *inspector) processes(c *ctr) (all []process) {
	now := in.table.current(c)
	if !now.Running || now.Pid == 0 {
		return nil
	}
	pids := []int{now.Pid} // a sandbox's process may be the parent of its task
	if !c.Direct {
		pids = shim.Processes(now.Pid)
	}
	for _, pid := range pids {
		if p, ok := usage.ReadProcess(machineRoot, strconv.Itoa(pid)); ok { // else it has just ended
			all = append(all, process{p, strconv.Itoa(pid)})
		}
	}
	return all
}

// topOf is the answer to `docker top`.
func topOf(all []process) *container.TopResponse {
	out := &container.TopResponse{Titles: []string{"UID", "PID", "PPID", "TTY", "TIME", "CMD"}}
	for _, p := range all {
		tty := "?"
		if p.Terminal {
			tty = "pts"
		}
		used := time.Time{}.Add(p.User + p.System).Format(time.TimeOnly)
		uid := usage.Table(machineRoot, "proc", p.pid, "status")["Uid"]
		args := strings.ReplaceAll(usage.Text(machineRoot, "proc", p.pid, "cmdline"), "\x00", " ")
		command := cmp.Or(strings.TrimSpace(args), "["+p.Name+"]")
		out.Processes = append(out.Processes,
			[]string{fmt.Sprint(uid), p.pid, fmt.Sprint(p.Parent), tty, used, command})
	}
	return out
}

// addStats adds up what the processes use.
func addStats(all []process, s *container.StatsResponse) {
	cpu := &s.CPUStats.CPUUsage
	for _, p := range all {
		cpu.UsageInUsermode += uint64(p.User)
		cpu.UsageInKernelmode += uint64(p.System)
	}
	cpu.TotalUsage = cpu.UsageInUsermode + cpu.UsageInKernelmode
	s.PidsStats.Current = uint64(len(all))
}
