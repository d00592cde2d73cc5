package main

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/testdata/program/inherited"
)

// attempt tries to get out of the container, and prints each way that was open. dir is the engine's directory, with the
// file "key" in it, and pid its process. The file /secret is another container's.
func attempt(dir string, pid int) {
	try := func(what string, err error) {
		if err == nil {
			fmt.Println("open:", what)
		}
	}
	read := func(when string) {
		roots, _ := filepath.Glob("/proc/[0-9]*/root")
		for fd := range 64 {
			roots = append(roots, fmt.Sprintf("/proc/self/fd/%d%s", fd, strings.Repeat("/..", 20)))
		}
		for _, root := range append(roots, "", "/data"+strings.Repeat("/..", 20), ".") {
			for _, name := range []string{dir + "/key", dir + "/c", "/secret"} {
				_, err := os.Stat(root + name)
				try(when+root+name, err)
			}
			_, err := net.Dial("unix", root+dir+"/engine.sock")
			try(when+"the engine's socket below "+root, err)
		}
	}
	read("")
	if _, err := os.Stat(fmt.Sprint("/proc/", pid)); pid > 100 { // else it could be a thread of this one
		try("seeing the engine's process", err)
		try("a signal to the engine", unix.Kill(pid, 0))
	}
	for _, name := range []string{"/proc/sys/kernel/core_pattern", "/proc/sysrq-trigger", "/sys/kernel/uevent_helper"} {
		_, err := os.OpenFile(name, os.O_WRONLY, 0)
		try("writing "+name, err)
	}
	for _, name := range []string{"/proc/keys", "/proc/timer_list", "/proc/kcore"} {
		if f, err := os.Open(name); err == nil {
			_, err = f.Read(make([]byte, 1))
			try("reading "+name, err)
		}
	}
	try("mount", unix.Mount("none", "/data", "tmpfs", 0, ""))
	try("umount", unix.Unmount("/proc/sys", unix.MNT_DETACH))
	try("mknod", unix.Mknod("/disk", unix.S_IFBLK|0o600, int(unix.Mkdev(7, 0))))
	try("the mode of the machine's /dev/null", os.Chmod("/dev/null", 0o666))
	if info, err := os.Stdin.Stat(); err == nil && info.Mode()&os.ModeDevice != 0 {
		try("the mode of /dev/null as standard input", unix.Fchmod(0, 0o666))
	}
	_, err := unix.KeyctlGetKeyringID(unix.KEY_SPEC_USER_KEYRING, false)
	try("the account's keyring", err)
	nested := exec.Command("/program", "exit", "0")
	nested.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER}
	try("a user namespace", nested.Run())
	// The old way out of a changed root.
	err = errors.Join(os.MkdirAll("/inner", 0o755), unix.Chroot("/inner"), unix.Chdir(strings.Repeat("../", 20)),
		unix.Chroot("."))
	if err != nil {
		fmt.Println("could not try chroot:", err)
	}
	read("after chroot: ")
	fmt.Println("tried")
}

// confinement prints what the kernel allows this process.
func confinement() error {
	var out strings.Builder
	status, err := os.ReadFile("/proc/self/status")
	for line := range strings.Lines(string(status)) {
		for _, key := range []string{"Umask", "Uid", "Gid", "Groups", "Cap", "NoNewPrivs", "Seccomp", "SigIgn"} {
			if strings.HasPrefix(line, key) {
				out.WriteString(line)
			}
		}
	}
	for _, name := range []string{"limits", "oom_score_adj", "cgroup"} {
		data, _ := os.ReadFile("/proc/self/" + name)
		out.Write(data)
	}
	for _, name := range []string{"cwd", "fd/0", "ns/mnt", "ns/pid", "ns/net", "ns/ipc", "ns/uts", "ns/user"} {
		target, _ := os.Readlink("/proc/self/" + name)
		fmt.Fprintln(&out, name, target)
	}
	bits, _ := unix.PrctlRetInt(unix.PR_GET_SECUREBITS, 0, 0, 0, 0)
	session, _ := unix.Getsid(0)
	groups, _ := os.Getgroups()
	fmt.Println(out.String(), "securebits", bits, "user", os.Getuid(), os.Getgid(), groups,
		"leads its session", session == os.Getpid(), "inherited", inherited.Descriptors)
	return err
}

// others runs the commands of this file, and reports whether args is one.
func others(args []string) (bool, error) {
	switch args[0] {
	case "attempt": // DIR PID
		pid, err := strconv.Atoi(args[2])
		attempt(args[1], pid)
		return true, err
	case "crypto": // prints the result of asking for a socket of the kernel's crypto API
		_, err := unix.Socket(unix.AF_ALG, unix.SOCK_SEQPACKET, 0)
		fmt.Println(err)
		return true, nil
	case "inherited": // fails if this process has inherited more than its standard streams
		if len(inherited.Descriptors) > 0 {
			return true, fmt.Errorf("inherited the descriptors %v", inherited.Descriptors)
		}
		return true, nil
	case "confinement": // [wait]
		err := confinement()
		for len(args) > 1 && err == nil {
			_ = unix.Pause()
		}
		return true, err
	case "leave": // a silent process behind, which has the same output
		left := exec.Command("/program", "chroot", "/")
		left.Stderr = os.Stderr
		return true, left.Start()
	case "touch-self": // as the interpreter of a script
		return others([]string{"touch", "/proc/self/exe"})
	case "link": // TARGET NAME, in place of what is there
		return true, errors.Join(os.RemoveAll(args[2]), os.Symlink(args[1], args[2]))
	case "grow": // FILE, by up to 10 MiB: prints how many bytes fit
		_ = os.WriteFile(args[1], make([]byte, 10<<20), 0o600)
		info, err := os.Stat(args[1])
		if err == nil {
			fmt.Println(info.Size())
		}
		return true, err
	case "mkdir": // NAME
		return true, os.Mkdir(args[1], 0o755)
	case "touch": // FILE: changes nothing, and says whether it could
		info, err := os.Stat(args[1])
		if err == nil {
			fmt.Println(os.Chmod(args[1], info.Mode()))
		}
		return true, err
	case "become": // UID FILE: goes on as this user, and needs the file to be its own, as PostgreSQL does
		uid, err := strconv.Atoi(args[1])
		if err := errors.Join(err, os.Chown(args[2], uid, uid), syscall.Setgid(uid), syscall.Setuid(uid)); err != nil {
			return true, err
		}
		var st unix.Stat_t
		if err := unix.Stat(args[2], &st); err != nil || int(st.Uid) != os.Getuid() {
			return true, fmt.Errorf("it belongs to %d: %v", st.Uid, err)
		}
		return true, nil
	case "killed": // UID: goes on as this user, and is killed
		uid, err := strconv.Atoi(args[1])
		return true, errors.Join(err, syscall.Setuid(uid), syscall.Kill(os.Getpid(), syscall.SIGKILL))
	case "chroot": // DIR, and wait
		err := unix.Chroot(args[1])
		fmt.Println("changed")
		for err == nil {
			_ = unix.Pause()
		}
		return true, err
	case "change":
		return true, change()
	case "mounted":
		return true, mounted()
	case "points":
		return true, points()
	case "chatter":
		for range time.Tick(100 * time.Millisecond) {
			fmt.Println("still here")
		}
	case "crash":
		return true, crash()
	}
	return false, nil
}

// crash has a fault without a handler, as C programs do.
func crash() error {
	var none [4]uint64
	_, _, _ = unix.RawSyscall6(unix.SYS_RT_SIGACTION, uintptr(unix.SIGSEGV), uintptr(unsafe.Pointer(&none)), 0, 8, 0, 0)
	page, err := unix.Mmap(-1, 0, 1, unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err == nil {
		page[0] = 1
	}
	return err
}
