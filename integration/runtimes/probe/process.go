package main

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// pid says whether this is the first process.
func pid(...string) (string, error) {
	if os.Getpid() == 1 {
		return "process 1", nil
	}
	return fmt.Sprint("child of process ", os.Getppid()), nil
}

// exec:PATH does the other steps as another copy of this program.
func execute(args ...string) (string, error) {
	rest := os.Args[slices.Index(os.Args, "exec:"+args[0])+1:]
	return "", syscall.Exec(args[0], append(args, rest...), os.Environ())
}

// orphans leaves a process without its parent, kills it, and says whether somebody has reaped it. orphans:parent is
// that parent.
func orphans(args ...string) (string, error) {
	if len(args) > 0 {
		child := exec.Command(os.Args[0], "wait:600")
		if err := child.Start(); err != nil {
			return "", err
		}
		return strconv.Itoa(child.Process.Pid), nil
	}
	out, err := exec.Command(os.Args[0], "orphans:parent").Output()
	if err != nil {
		return "", err
	}
	orphan := strings.TrimSpace(string(out))
	if err := unix.Kill(number(orphan), unix.SIGKILL); err != nil {
		return "", err
	}
	if !eventually(func() bool { return !exists("/proc/" + orphan) }) {
		return "a zombie stays", nil
	}
	return "reaped", nil
}

// signals:NAME prints "listening", and then each signal that comes. It ends with the one that has this name.
func signals(args ...string) (string, error) {
	got := make(chan os.Signal, 8)
	signal.Notify(got, unix.SIGHUP, unix.SIGINT, unix.SIGQUIT, unix.SIGUSR1, unix.SIGTERM, unix.SIGWINCH)
	fmt.Println("listening")
	for {
		name := unix.SignalName((<-got).(syscall.Signal))
		if name == args[0] {
			return name, nil
		}
		fmt.Println(name)
	}
}

// hang:DIR makes a file with its process ID as the name, and waits for longer than a test takes.
func hang(args ...string) (string, error) {
	if _, err := write(fmt.Sprint(args[0], "/", os.Getpid())); err != nil {
		return "", err
	}
	return wait("600")
}

// ended:DIR waits until two processes hang, and says whether they are ended.
func ended(args ...string) (string, error) {
	var files []string
	if !eventually(func() bool { files, _ = filepath.Glob(args[0] + "/*"); return len(files) >= 2 }) {
		return "", fmt.Errorf("only %d have begun", len(files))
	}
	runs := func(file string) bool { return exists("/proc/" + filepath.Base(file)) }
	switch {
	case eventually(func() bool { return !slices.ContainsFunc(files, runs) }):
		return "ended", nil
	case len(slices.DeleteFunc(slices.Clone(files), runs)) > 0:
		return "ended, but not all", nil
	}
	return "they stay", nil
}

// limit:NAME prints the soft and the hard limit. limit:nofile:N says whether the soft one is above N.
func limit(args ...string) (string, error) {
	// Go raises its limit of open files, and sets it back before it tries to run another program.
	_ = syscall.Exec("/", nil, nil)
	var l unix.Rlimit
	resources := map[string]int{"core": unix.RLIMIT_CORE, "nofile": unix.RLIMIT_NOFILE, "memlock": unix.RLIMIT_MEMLOCK}
	err := unix.Getrlimit(resources[args[0]], &l)
	if len(args) > 1 && l.Cur > uint64(number(args[1])) {
		return "above " + args[1], err
	}
	return fmt.Sprintf("%d:%d", int64(l.Cur), int64(l.Max)), err
}

// memory prints the size of the memory as Java and Node.js find it. Java asks sysinfo(2), and a control group if one is
// mounted. Node.js reads /proc/meminfo, and the files of a control group.
func memory(...string) (string, error) {
	var info unix.Sysinfo_t
	err1 := unix.Sysinfo(&info)
	meminfo, err2 := os.ReadFile("/proc/meminfo")
	mounts, err3 := os.ReadFile("/proc/self/mountinfo")
	var total uint64
	_, err4 := fmt.Sscanf(string(meminfo), "MemTotal: %d kB", &total)
	java, node := uint64(info.Totalram)*uint64(info.Unit), total<<10
	for _, file := range []string{"memory.max", "memory/memory.limit_in_bytes"} {
		text, _ := read("/sys/fs/cgroup/" + file)
		if most, err := strconv.ParseUint(text, 10, 64); err == nil {
			node = min(node, most)
			if bytes.Contains(mounts, []byte(" - cgroup")) {
				java = min(java, most)
			}
		}
	}
	return fmt.Sprintf("Java %d MiB, Node.js %d MiB", java>>20, node>>20), errors.Join(err1, err2, err3, err4)
}

// allocate:MIB uses that much memory for a minute.
func allocate(args ...string) (string, error) {
	defer runtime.KeepAlive(bytes.Repeat([]byte{1}, number(args[0])<<20))
	_, err := wait("60")
	return "survived", err
}

// spawn:MIB uses that much memory while it starts programs for a second, as system(3) does.
func spawn(args ...string) (string, error) {
	defer runtime.KeepAlive(bytes.Repeat([]byte{1}, number(args[0])<<20))
	for until := time.Now().Add(time.Second); time.Now().Before(until); {
		if err := exec.Command(os.Args[0]).Run(); err != nil {
			return "", err
		}
	}
	return "spawned", nil
}

// greedy:MIB starts a child that uses that much memory, and says how it has ended.
func greedy(args ...string) (string, error) {
	return fmt.Sprint(exec.Command(os.Args[0], "allocate:"+args[0]).Run()), nil
}

// loopback connects to itself.
func loopback(...string) (string, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	defer l.Close()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		return "", err
	}
	return "connected", c.Close()
}

// digest:NAME prints the SHA-256 of a variable, which may be a secret.
func digest(args ...string) (string, error) {
	return fmt.Sprintf("%x", sha256.Sum256([]byte(os.Getenv(args[0])))), nil
}

// need:NAME exits with 1 unless the variable is set.
func need(args ...string) (string, error) {
	if os.Getenv(args[0]) == "" {
		os.Exit(1)
	}
	return "", nil
}
