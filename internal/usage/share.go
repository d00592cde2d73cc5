package usage

import (
	"io/fs"
	"iter"
	"math"
	"path"
	"strings"
)

// Memory is what this process and its children can use, in bytes.
type Memory struct {
	// Available is the memory that can still be used without swapping. Swap is the free swap space.
	Total, Available, Swap uint64
	// Group is the directory of the control group that bounds Available; "" if the machine does.
	Group string
	// Uncertain is the part of Available that the kernel uses, and may or may not give back.
	Uncertain uint64
}

// OwnMemory is ReadMemory within the limits of this process' control group and of those above it, as in a container.
func OwnMemory(root fs.FS) (m Memory) {
	m.Total, m.Available, m.Swap = ReadMemory(root)
	machine := m.Total
	for dir, version1 := range cgroupOf(root, "self").upwards("memory") {
		read := func(name string) uint64 { return number(Text(root, dir, name)) } // "max" is 0
		name := "memory.max"
		if version1 {
			name = "memory.limit_in_bytes"
		}
		limit := read(name)
		if limit == 0 || limit >= machine {
			continue
		}
		// The kernel drops caches before it ends a process. Version 1 does not say how much of the kernel's own memory
		// is cache, so all of that counts as free.
		var free, swap, kernel uint64
		if stat := Table(root, dir, "memory.stat"); version1 {
			used := read("memory.usage_in_bytes")
			kernel = read("memory.kmem.usage_in_bytes")
			caches := stat["total_active_file"] + stat["total_inactive_file"] + kernel
			free, swap = less(limit, less(used, caches)), m.Swap
			if both := read("memory.memsw.limit_in_bytes"); both > 0 {
				swap = less(less(both, limit), less(read("memory.memsw.usage_in_bytes"), used))
			}
		} else {
			caches := stat["active_file"] + stat["inactive_file"] + stat["slab_reclaimable"]
			free, swap = less(limit, less(read("memory.current"), caches)), m.Swap
			if most := strings.TrimSpace(Text(root, dir, "memory.swap.max")); most != "" && most != "max" {
				swap = less(number(most), read("memory.swap.current"))
			}
		}
		m.Total, m.Swap = min(m.Total, limit), min(m.Swap, swap)
		if free < m.Available {
			m.Available, m.Uncertain, m.Group = free, min(kernel, free), dir
		}
	}
	return m
}

// Counts reports whether a process's memory counts against Available, so that ending the process would raise it.
func (m Memory) Counts(root fs.FS, pid int) bool {
	for dir := range CgroupOf(root, pid).upwards("memory") {
		if dir == m.Group {
			return true
		}
	}
	return m.Group == ""
}

// OwnCPU returns the tightest CPU quota of this process' control group and its ancestors, in processors, rounded up.
// busy is the processor time of the group with that quota, in nanoseconds. ok is false if no quota is below all, the
// number of the machine's processors.
func OwnCPU(root fs.FS, all int) (cores int, busy uint64, ok bool) {
	own := cgroupOf(root, "self")
	cores = all
	for dir, version1 := range own.upwards("cpu") {
		quota, period, _ := strings.Cut(Text(root, dir, "cpu.max"), " ")
		if version1 {
			quota = Text(root, dir, "cpu.cfs_quota_us")
			period = Text(root, dir, "cpu.cfs_period_us")
		}
		if number(quota) == 0 || number(period) == 0 { // "max", or -1
			continue
		}
		n := math.Ceil(float64(number(quota)) / float64(number(period)))
		if n >= float64(cores) {
			continue
		}
		cores, ok = int(n), true
		busy = Table(root, dir, "cpu.stat")["usage_usec"] * 1000
		if version1 {
			busy = number(Text(root, strings.Replace(dir, "/cpu", "/cpuacct", 1), "cpuacct.usage"))
		}
	}
	return cores, busy, ok
}

// upwards yields the group's directory for a controller, then each ancestor, and whether they are of version 1. In a
// container only the topmost directory may exist, which is then the container's own group.
func (g Cgroup) upwards(controller string) iter.Seq2[string, bool] {
	return func(yield func(string, bool) bool) {
		dir, version1 := g[controller]
		top := path.Join(cgroupRoot, controller)
		if !version1 {
			dir, top = g[""], cgroupRoot
		}
		for (dir == top || strings.HasPrefix(dir, top+"/")) && yield(dir, version1) {
			dir = path.Dir(dir)
		}
	}
}

// less returns a - b, or 0.
func less(a, b uint64) uint64 { return a - min(a, b) }
