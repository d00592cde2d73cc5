package engine

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/agent/engine/shim"
	"github.com/meshswarm/meshswarm/agent/internal/usage"
)

// machineRoot has the machine's /proc.
var machineRoot = os.DirFS("/")

// process is one of a container whose processes are the machine's.
type process struct {
	usage.Process
	pid string
}

// nativePid returns the first process of a container that runs in the machine's kernel, else 0.
func (e *Engine) nativePid(c *ctr) int {
	s, err := shim.ReadSpec(c.dir)
	e.mu.Lock()
	defer e.mu.Unlock()
	if err != nil || s.Native == nil || !c.Running {
		return 0
	}
	return c.Pid
}

// processes returns the machine's processes of a container. In gVisor these are the sentry and those that it has
// started.
func (e *Engine) processes(c *ctr) (all []process) {
	e.mu.Lock()
	first, running := c.Pid, c.Running
	e.mu.Unlock()
	if !running || first == 0 {
		return nil
	}
	for _, pid := range shim.Processes(first) {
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
		out.Processes = append(out.Processes, []string{fmt.Sprint(uid), p.pid, fmt.Sprint(p.Parent), tty, used, command})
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
