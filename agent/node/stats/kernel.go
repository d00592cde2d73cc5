package stats

import (
	"io/fs"
	"path"
	"strconv"
	"strings"

	"github.com/meshswarm/meshswarm/internal/usage"
)

// maxProcesses bounds the processes of a container that are read.
const maxProcesses = 4096

// since returns by how much a total has grown; 0 if it has begun again.
func since(now, before uint64) uint64 { return now - min(now, before) }

// readMachine sets the metrics of the whole machine. With the built-in engine it applies the limits of the node's own
// control group, because they also bind the containers.
func readMachine(root fs.FS, builtin bool, r *Report) {
	cpu := usage.ReadCPU(root)
	memory := readMemory(root, builtin)
	if builtin {
		if cores, busy, ok := usage.OwnCPU(root, cpu.Cores); ok {
			cpu.Cores, cpu.Busy = cores, busy
		}
	}
	r.Cores = uint16(cpu.Cores)
	r.CPU = cpu.Busy
	r.MemoryTotal = memory.Total
	r.Memory = since(memory.Total, memory.Available)
}

// readMemory returns the memory that the node's containers share.
func readMemory(root fs.FS, builtin bool) usage.Memory {
	if builtin {
		return usage.OwnMemory(root)
	}

	total, available, swap := usage.ReadMemory(root)
	return usage.Memory{Total: total, Available: available, Swap: swap}
}

// readCgroup measures a container by its control group, of either version. It reports whether the container has one of
// its own that counts memory. Like `docker stats`, it leaves out the inactive files.
func readCgroup(root fs.FS, c Container) (use Resources, ok bool) {
	group := usage.Cgroup{}
	for controller, dir := range usage.CgroupOf(root, c.PID) {
		// The container may have made groups below its own.
		if above, rest, own := strings.Cut(dir, c.ID); own {
			suffix, _, _ := strings.Cut(rest, "/")
			group[controller] = above + c.ID + suffix
		}
	}
	s := group.Stats(root)
	inactive, version1 := s.MemoryStats.Stats["total_inactive_file"]
	if !version1 {
		inactive = s.MemoryStats.Stats["inactive_file"]
	}
	use.CPU, use.Memory = s.CPUStats.CPUUsage.TotalUsage, since(s.MemoryStats.Usage, inactive)
	for _, io := range s.BlkioStats.IoServiceBytesRecursive {
		switch strings.ToLower(io.Op) {
		case "read":
			use.Read += io.Value
		case "write":
			use.Written += io.Value
		}
	}
	return use, use.Memory > 0
}

// parentNames reports whether the parent of a container's first process has the container's ID in its arguments, as
// containerd's shim and conmon do.
func parentNames(root fs.FS, c Container) bool {
	p, ok := usage.ReadProcess(root, strconv.Itoa(c.PID))
	return ok && strings.Contains(usage.Text(root, "proc", strconv.Itoa(p.Parent), "cmdline"), c.ID)
}

// readProcesses adds up the processor time and the IO of a process and its descendants, also of those that have ended.
// pages is the sum of their resident pages, which counts shared ones repeatedly.
func readProcesses(root fs.FS, first int) (use Resources, pages uint64) {
	pids := []string{strconv.Itoa(first)}
	for i := 0; i < min(len(pids), maxProcesses); i++ {
		p, ok := usage.ReadProcess(root, pids[i])
		if !ok {
			continue
		}
		use.CPU += uint64(p.User + p.System)
		pages += p.Pages
		io := usage.Table(root, "proc", pids[i], "io")
		use.Read += io["read_bytes"]
		use.Written += io["write_bytes"]
		threads, _ := fs.ReadDir(root, path.Join("proc", pids[i], "task"))
		for _, t := range threads {
			pids = append(pids, strings.Fields(usage.Text(root, "proc", pids[i], "task", t.Name(), "children"))...)
		}
	}
	return use, pages
}
