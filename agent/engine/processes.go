package engine

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/agent/engine/shim"
)

// ticks is how many units of processor time /proc counts in a second.
const ticks = 100

// process is one of a container whose processes are the machine's.
type process struct {
	pid, parent int
	uid         string
	tty         bool
	user, sys   time.Duration // with its children that have ended
	command     string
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
		if p, err := readProcess(fmt.Sprint("/proc/", pid)); err == nil { // else it has just ended
			all = append(all, p)
		}
	}
	return all
}

func readProcess(dir string) (p process, err error) {
	stat, err := os.ReadFile(dir + "/stat")
	if err != nil {
		return p, err
	}
	end := bytes.LastIndexByte(stat, ')') // of the name, which can contain anything
	f := strings.Fields(string(stat[end+1:]))
	if end < 0 || len(f) < 15 {
		return p, fmt.Errorf("%s/stat has an unknown form", dir)
	}
	number := func(i int) int {
		n, _ := strconv.Atoi(f[i])
		return n
	}
	p.pid, _ = strconv.Atoi(filepath.Base(dir))
	p.parent, p.tty = number(1), number(4) != 0
	p.user = time.Duration(number(11)+number(13)) * time.Second / ticks
	p.sys = time.Duration(number(12)+number(14)) * time.Second / ticks
	if line, err := os.ReadFile(dir + "/cmdline"); err == nil {
		p.command = strings.TrimSpace(strings.ReplaceAll(string(line), "\x00", " "))
	}
	if p.command == "" {
		p.command = "[" + string(stat[bytes.IndexByte(stat, '(')+1:end]) + "]"
	}
	p.uid, _, _ = strings.Cut(procValue(dir+"/status", "Uid:"), "\t")
	return p, nil
}

// procValue returns what follows a key in a file of /proc.
func procValue(file, key string) string {
	data, _ := os.ReadFile(file)
	for s := bufio.NewScanner(bytes.NewReader(data)); s.Scan(); {
		if v, ok := strings.CutPrefix(s.Text(), key); ok {
			return strings.TrimSpace(v)
		}
	}
	return ""
}

// topOf is the answer to `docker top`.
func topOf(all []process) *container.TopResponse {
	out := &container.TopResponse{Titles: []string{"UID", "PID", "PPID", "TTY", "TIME", "CMD"}}
	for _, p := range all {
		tty := "?"
		if p.tty {
			tty = "pts"
		}
		used := time.Time{}.Add(p.user + p.sys).Format(time.TimeOnly)
		out.Processes = append(out.Processes, []string{
			p.uid, strconv.Itoa(p.pid), strconv.Itoa(p.parent), tty, used, p.command,
		})
	}
	return out
}

// addStats adds up what the processes use.
func addStats(all []process, s *container.StatsResponse) {
	cpu := &s.CPUStats.CPUUsage
	for _, p := range all {
		cpu.UsageInUsermode += uint64(p.user)
		cpu.UsageInKernelmode += uint64(p.sys)
	}
	cpu.TotalUsage = cpu.UsageInUsermode + cpu.UsageInKernelmode
	s.PidsStats.Current = uint64(len(all))
}
