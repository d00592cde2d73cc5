// Package usage reads what the machine, a control group or a process uses, from the kernel's counters. It reads through
// an fs.FS, so that tests can describe other machines. Processes and groups may end at any time, so a counter that
// cannot be read is 0.
package usage

import (
	"io/fs"
	"path"
	"strconv"
	"strings"
	"time"
)

// tick is the unit of processor time in /proc (USER_HZ).
const tick = time.Second / 100

// Text returns the content of a file below root, which is the machine's "/" as in all functions here.
func Text(root fs.FS, name ...string) string {
	text, _ := fs.ReadFile(root, path.Join(name...))
	return string(text)
}

// Table reads a file with a name and a number in each line. A colon behind the name is no part of it.
func Table(root fs.FS, name ...string) map[string]uint64 {
	table := map[string]uint64{}
	for line := range strings.Lines(Text(root, name...)) {
		if f := strings.Fields(line); len(f) > 1 {
			table[strings.TrimSuffix(f[0], ":")] = number(f[1])
		}
	}
	return table
}

func number(text string) uint64 {
	n, _ := strconv.ParseUint(strings.TrimSpace(text), 10, 64)
	return n
}

// ticks adds up some fields that are processor times.
func ticks(fields []string, which ...int) (sum time.Duration) {
	for _, i := range which {
		sum += time.Duration(number(fields[i])) * tick
	}
	return sum
}

// CPU is the time that all processors of the machine have counted, in nanoseconds.
type CPU struct {
	// Stolen is the time in which a hypervisor has run something else.
	Busy, Idle, Stolen uint64
	Cores              int
}

// ReadCPU reads proc_stat(5).
func ReadCPU(root fs.FS) (c CPU) {
	for line := range strings.Lines(Text(root, "proc/stat")) {
		if !strings.HasPrefix(line, "cpu") {
			break
		}
		if f := strings.Fields(line); f[0] != "cpu" {
			c.Cores++
		} else if len(f) > 8 { // user (with guests), nice, system, idle, iowait, irq, softirq, steal
			c.Busy = uint64(ticks(f, 1, 2, 3, 6, 7))
			c.Idle = uint64(ticks(f, 4, 5))
			c.Stolen = uint64(ticks(f, 8))
		}
	}
	return c
}

// ReadMemory returns the machine's memory, how much of it is available, and the free swap space, in bytes.
func ReadMemory(root fs.FS) (total, available, swap uint64) {
	kib := Table(root, "proc/meminfo")
	return kib["MemTotal"] << 10, kib["MemAvailable"] << 10, kib["SwapFree"] << 10
}

// Process is a part of proc_pid_stat(5).
type Process struct {
	Name     string
	Parent   int
	Terminal bool
	// User and System include the time of children that have ended.
	User, System time.Duration
	// Pages is its resident memory.
	Pages uint64
}

// ReadProcess returns false if the process has ended.
func ReadProcess(root fs.FS, pid string) (Process, bool) {
	_, text, _ := strings.Cut(Text(root, "proc", pid, "stat"), "(")
	end := strings.LastIndexByte(text, ')') // of the name, which can contain anything
	f := strings.Fields(text[end+1:])
	if end < 0 || len(f) < 15 {
		return Process{}, false
	}
	p := Process{
		Name: text[:end], Parent: int(number(f[1])), Terminal: f[4] != "0",
		User: ticks(f, 11, 13), System: ticks(f, 12, 14),
	}
	if len(f) > 21 {
		p.Pages = number(f[21])
	}
	return p, true
}
