package shim

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// kill ends a container that has started, because of a limit.
func (s *shim) kill(how Exit) {
	select {
	case <-s.started:
	default:
		return
	}
	s.killed.CompareAndSwap(nil, &how)
	if s.spec.Plain != nil && s.spec.Plain.Sandbox != "" {
		_ = s.container.Load().signal(EndSignal)
		return
	}
	_ = syscall.Kill(s.pid, syscall.SIGKILL) // the others end with it; the runtime's own command would take time
}

// killOn kills the container when gone is closed, or as soon as it has started after that.
func (s *shim) killOn(gone <-chan struct{}) {
	<-gone
	select {
	case <-s.started:
		_ = s.signal(unix.SIGKILL)
	case <-s.ended:
	}
}

// buildNice is the nice value of builds. It gives a build about a tenth of a processor that a task competes for.
const buildNice = 10

// lowerPriority lowers the priority for processors and disks of the shim's threads, and so of all that they start.
func lowerPriority() {
	const ofGroup, lowestBestEffort = 2, 2<<13 | 7     // ioprio_set(2)
	_ = unix.Setpriority(unix.PRIO_PGRP, 0, buildNice) // fails if the node's is lower
	_, _, _ = unix.Syscall(unix.SYS_IOPRIO_SET, ofGroup, 0, lowestBestEffort)
}

// lowerSessions does the same for the sessions of a container's processes, until done is closed. Where the kernel
// groups processes by session, their own priority only counts within it. An account may change ten groups a second.
func lowerSessions(done <-chan struct{}) {
	for {
		select {
		case <-done:
			return
		case <-time.After(250 * time.Millisecond):
		}
		for all := children(os.Getpid()); len(all) > 0; all = append(all[1:], children(all[0])...) {
			path := fmt.Sprintf("/proc/%d/autogroup", all[0])
			if text, _ := os.ReadFile(path); strings.HasSuffix(string(text), " nice 0\n") &&
				os.WriteFile(path, []byte(strconv.Itoa(buildNice)), 0) == nil {
				time.Sleep(110 * time.Millisecond)
			}
		}
	}
}

// outOfMemory returns the exit of a container that was killed for its memory. reason is empty if the container has only
// exceeded its own limit.
func outOfMemory(reason string) Exit {
	return Exit{Code: 128 + int(unix.SIGKILL), OOM: true, Error: reason}
}

// limitPids asks gVisor to limit the processes and threads in the container. A limit on the machine would count
// gVisor's own, too.
func (s *shim) limitPids(done <-chan struct{}) {
	select {
	case <-s.started:
	case <-done:
		return
	}
	limit := strconv.FormatInt(s.spec.PidsLimit, 10)
	out, code, err := s.runtime([]string{"write-control"}, []string{"pids", "/" + s.spec.ID, "pids.max", limit})
	if err == nil && code != 0 {
		err = errors.New(lastLine(out))
	}
	if err != nil {
		s.kill(Exit{Code: 126, Error: fmt.Sprintf("limit the container's processes: %v", err)})
	}
}

// makeGroup makes the control group that limits the container, in that of the shim's own systemd unit. It waits until
// the engine has moved the shim there. The shim moves into another child, because a group with limited children has no
// processes of its own.
func makeGroup(unit string, limits map[string]string) (dir string, err error) {
	var own string
	for until := time.Now().Add(startPatience); !strings.HasSuffix(own, "/"+unit); time.Sleep(time.Millisecond) {
		data, err := os.ReadFile("/proc/self/cgroup")
		if err != nil {
			return "", err
		}
		if time.Now().After(until) {
			return "", fmt.Errorf("systemd has not made the control group %s", unit)
		}
		own = value(append([]byte("\n"), data...), "0::") // other lines are of version 1
	}
	own = filepath.Join("/sys/fs/cgroup", own)
	controllers := map[string]bool{}
	for file := range limits {
		name, _, _ := strings.Cut(file, ".")
		controllers["+"+name] = true
	}
	dir = filepath.Join(own, "container")
	write := func(path, text string) {
		if err == nil {
			err = os.WriteFile(path, []byte(text), 0)
		}
	}
	err = errors.Join(os.Mkdir(filepath.Join(own, "shim"), 0o755), os.Mkdir(dir, 0o755))
	write(filepath.Join(own, "shim", "cgroup.procs"), "0")
	write(filepath.Join(own, "cgroup.subtree_control"), strings.Join(slices.Sorted(maps.Keys(controllers)), " "))
	for file, value := range limits {
		write(filepath.Join(dir, file), value)
	}
	return dir, err
}

// ranOutOfMemory reports whether the kernel has killed processes of a control group for their memory.
func ranOutOfMemory(group *os.File) bool {
	if group == nil {
		return false
	}
	data, err := os.ReadFile(fmt.Sprintf("/proc/self/fd/%d/memory.events", group.Fd())) // its path may be hidden
	return err == nil && value(data, "oom_kill ") != "0"
}
