package usage

import (
	"io/fs"
	"path"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/container"
)

const cgroupRoot = "sys/fs/cgroup"

// Cgroup has the directories of a control group, by controller. Version 2 has one directory, for the controller "".
type Cgroup map[string]string

// CgroupOf returns the control group of a process. It is empty if the process has ended.
func CgroupOf(root fs.FS, pid int) Cgroup { return cgroupOf(root, strconv.Itoa(pid)) }

func cgroupOf(root fs.FS, pid string) Cgroup {
	g := Cgroup{}
	for line := range strings.Lines(Text(root, "proc", pid, "cgroup")) {
		if f := strings.SplitN(strings.TrimSpace(line), ":", 3); len(f) == 3 {
			for controller := range strings.SplitSeq(f[1], ",") {
				g[controller] = path.Join(cgroupRoot, controller, f[2])
			}
		}
	}
	return g
}

// Stats reads the group's counters, of either version, into the form of the engine's API.
func (g Cgroup) Stats(root fs.FS) (s container.StatsResponse) {
	addIO := func(device, op, bytes string) {
		major, minor, _ := strings.Cut(device, ":")
		s.BlkioStats.IoServiceBytesRecursive = append(s.BlkioStats.IoServiceBytesRecursive,
			container.BlkioStatEntry{Major: number(major), Minor: number(minor), Op: op, Value: number(bytes)})
	}
	if memory := g["memory"]; memory != "" {
		s.MemoryStats.Usage = number(Text(root, memory, "memory.usage_in_bytes"))
		s.MemoryStats.Limit = number(Text(root, memory, "memory.limit_in_bytes"))
		s.MemoryStats.Stats = Table(root, memory, "memory.stat")
		s.CPUStats.CPUUsage.TotalUsage = number(Text(root, g["cpuacct"], "cpuacct.usage"))
		s.PidsStats.Current = number(Text(root, g["pids"], "pids.current"))
		for line := range strings.Lines(Text(root, g["blkio"], "blkio.throttle.io_service_bytes_recursive")) {
			if f := strings.Fields(line); len(f) == 3 { // "8:0 Read 4096"
				addIO(f[0], f[1], f[2])
			}
		}
		return s
	}
	s.MemoryStats.Usage = number(Text(root, g[""], "memory.current"))
	s.MemoryStats.Limit = number(Text(root, g[""], "memory.max")) // "max" is 0
	s.MemoryStats.Stats = Table(root, g[""], "memory.stat")
	s.CPUStats.CPUUsage.TotalUsage = Table(root, g[""], "cpu.stat")["usage_usec"] * 1000
	s.PidsStats.Current = number(Text(root, g[""], "pids.current"))
	for line := range strings.Lines(Text(root, g[""], "io.stat")) { // "8:0 rbytes=4096 wbytes=0 …"
		device, pairs, _ := strings.Cut(line, " ")
		for pair := range strings.FieldsSeq(pairs) {
			switch key, bytes, _ := strings.Cut(pair, "="); key {
			case "rbytes":
				addIO(device, "read", bytes)
			case "wbytes":
				addIO(device, "write", bytes)
			}
		}
	}
	return s
}
