package executor

import (
	"cmp"
	"fmt"
	"io/fs"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/internal/usage"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
)

// CgroupStats reads what the control group of a process uses, in the form of the engine's API. Engines report nothing
// for containers that share the network of a sandbox whose network is disabled (taskSandbox.config). root is the
// machine's "/", of which only /proc and /sys/fs/cgroup are read. Both versions of control groups are supported. Values
// that the kernel does not count stay 0.
func CgroupStats(root fs.FS, pid int) (*container.StatsResponse, error) {
	group := usage.CgroupOf(root, pid)
	if len(group) == 0 {
		return nil, fmt.Errorf("find the control group of process %d: %w", pid, fs.ErrNotExist)
	}
	out := group.Stats(root)
	cpu := usage.ReadCPU(root)
	out.Read = time.Now()
	out.Networks = networkStats(root, pid)
	out.CPUStats.SystemUsage = cpu.Busy + cpu.Idle + cpu.Stolen
	out.CPUStats.OnlineCPUs = uint32(cpu.Cores)
	memory, _, _ := usage.ReadMemory(root)
	out.MemoryStats.Limit = min(cmp.Or(out.MemoryStats.Limit, memory), memory)
	return &out, nil
}

// isLoopback reports whether a device carries only a task's loopback addresses.
func isLoopback(device string) bool {
	return device == "lo" || strings.HasPrefix(device, sandbox.DNSDevice)
}

// networkStats returns the counters of the devices in a process' network namespace.
func networkStats(root fs.FS, pid int) map[string]container.NetworkStats {
	out := map[string]container.NetworkStats{}
	for line := range strings.Lines(usage.Text(root, "proc", strconv.Itoa(pid), "net/dev")) {
		name, counters, ok := strings.Cut(line, ":")
		f := strings.Fields(counters)
		name = strings.TrimSpace(name)
		if !ok || len(f) < 12 || isLoopback(name) {
			continue // the header has no colon
		}
		var n [12]uint64
		for i := range n {
			n[i], _ = strconv.ParseUint(f[i], 10, 64)
		}
		out[name] = container.NetworkStats{
			RxBytes: n[0], RxPackets: n[1], RxErrors: n[2], RxDropped: n[3],
			TxBytes: n[8], TxPackets: n[9], TxErrors: n[10], TxDropped: n[11],
		}
	}
	return out
}
