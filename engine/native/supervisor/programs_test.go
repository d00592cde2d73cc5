package supervisor

import (
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/signal"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// programName is argv[0] when the tests' program runs as one of these.
const programName = "supervised"

func init() {
	if os.Args[0] != programName && checkerOf(strings.Join(os.Args, "\x00")).demand == anyOwner {
		return
	}
	if os.Args[0] == "busybox" {
		os.Args = os.Args[1:]
	}
	runtime.LockOSThread()
	map[string]func(){
		"launch": launch, "random": randomCalls, "threads": threads, "storm": storm, "killed": killed,
		"stopped": stopped,
		"zombies": zombies, "escape": escape, "memory": memory, "forks": forks,
		"checkers": checkers, "look": look, "parent": parent, "busy": busy, "closing": closing, "others": others,
		"listen": listen, "unknown": unknownUsers, "repository": repository, "status": statusOfOther,
		"ids": func() {
			real, effective, saved := unix.Getresuid()
			fmt.Println("after exec:", real, effective, saved)
		},
	}[os.Args[1]]()
	unix.Exit(0) // without the race detector's pause
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

// launch reads a filter, and executes a program with it.
func launch() {
	filter, err := io.ReadAll(os.Stdin)
	must(err)
	must(unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0))
	p := unix.SockFprog{Len: uint16(len(filter) / 8), Filter: (*unix.SockFilter)(unsafe.Pointer(&filter[0]))}
	_, _, errno := unix.RawSyscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, uintptr(unsafe.Pointer(&p)))
	if errno != 0 {
		panic(errno)
	}
	must(unix.Exec("/proc/self/exe", []string{programName, os.Args[2]}, os.Environ()))
}

// inThread makes a system call in this thread only.
func inThread(number uintptr, args ...uintptr) (uintptr, unix.Errno) {
	args = append(args, 0, 0, 0)
	result, _, errno := unix.RawSyscall(number, args[0], args[1], args[2])
	return result, errno
}

// randomCalls has many threads begin as root, one after the other, and prints all that each learns of its IDs.
func randomCalls() {
	random := rand.New(rand.NewPCG(3, 4))
	id := func() uintptr { return []uintptr{0, 1, 2, uintptr(unchanged)}[random.IntN(4)] }
	numbers := []uintptr{
		unix.SYS_SETUID, unix.SYS_SETREUID, unix.SYS_SETRESUID, unix.SYS_SETFSUID, unix.SYS_SETGROUPS, unix.SYS_PRCTL,
		unix.SYS_SETGID, unix.SYS_SETREGID, unix.SYS_SETRESGID, unix.SYS_SETFSGID, unix.SYS_CAPSET,
	}
	var before [2]unix.CapUserData
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	must(unix.Capget(&header, &before[0]))
	must(syscall.Setgroups(nil))
	for range 300 {
		var one sync.WaitGroup
		one.Go(func() {
			runtime.LockOSThread() // the thread ends with its IDs
			for range 10 {
				number, args := numbers[random.IntN(len(numbers))], []uintptr{id(), id(), id()}
				var result any
				switch number {
				case unix.SYS_SETGROUPS:
					result = unix.Setgroups([]int{7, random.IntN(9)}[:random.IntN(3)])
				case unix.SYS_PRCTL:
					result = unix.Prctl(unix.PR_SET_KEEPCAPS, 1, 0, 0, 0)
				case unix.SYS_CAPSET: // as setpriv does after a change of the user; whether it may shows later
					_ = unix.Capset(&header, &before[0])
				default:
					result = fmt.Sprint(inThread(number, args...))
				}
				groups, _ := unix.Getgroups()
				fsuid, _ := inThread(unix.SYS_SETFSUID, uintptr(unchanged))
				fmt.Println(number, args, result, fmt.Sprint(unix.Getresuid()), fmt.Sprint(unix.Getresgid()), fsuid,
					unix.Getuid(), unix.Geteuid(), unix.Getgid(), unix.Getegid(), groups)
			}
		})
		one.Wait()
	}
}

// threads changes the user as Go and the C library do, thread by thread. Then one thread goes its own way, and
// executes.
func threads() {
	changed, wrong := make(chan struct{}), atomic.Int32{}
	var all sync.WaitGroup
	for range 20 {
		all.Go(func() {
			runtime.LockOSThread()
			<-changed
			wrong.Add(int32(unix.Geteuid() - 7))
		})
	}
	must(syscall.Setresuid(9, 7, 8))
	close(changed)
	all.Wait()
	fmt.Println("all threads:", unix.Geteuid()+int(wrong.Load()))
	all.Go(func() {
		runtime.LockOSThread()
		_, _ = inThread(unix.SYS_SETUID, 9)
		fmt.Println("own thread:", unix.Geteuid())
		must(unix.Exec("/proc/self/exe", []string{programName, "ids"}, nil))
	})
	all.Wait()
}

// storm asks for its IDs while signals arrive whose handler does not restart calls, as in nginx, dash and Python.
func storm() {
	must(syscall.Setuid(33))
	arrived := make(chan os.Signal, 1)
	signal.Notify(arrived, unix.SIGUSR1)
	var action struct{ handler, flags, restorer, mask uint64 }
	_, _, _ = unix.RawSyscall6(unix.SYS_RT_SIGACTION, uintptr(unix.SIGUSR1), 0, uintptr(unsafe.Pointer(&action)), 8, 0,
		0)
	action.flags &^= 0x10000000 // SA_RESTART
	_, _, _ = unix.RawSyscall6(unix.SYS_RT_SIGACTION, uintptr(unix.SIGUSR1), uintptr(unsafe.Pointer(&action)), 0, 8, 0,
		0)
	asked := make(chan struct{}, 1)
	go func() {
		for range asked { // without a pause, the thread would only handle signals
			for range 3 {
				_ = unix.Tgkill(os.Getpid(), os.Getpid(), unix.SIGUSR1)
			}
		}
	}()
	wrong := 0
	for range 10000 {
		select {
		case asked <- struct{}{}:
		default:
		}
		if id, errno := inThread(unix.SYS_GETUID); id != 33 || errno != 0 {
			wrong++
		}
	}
	fmt.Printf("wrong IDs: %d, signals: %t\n", wrong, len(arrived) > 0)
}

// fork starts a process that ends at once. It must not enter Go's runtime, whose other threads it lacks.
//
//go:nosplit
//go:norace
func fork() (int, unix.Errno) {
	pid, _, errno := syscall.RawSyscall6(unix.SYS_CLONE, uintptr(unix.SIGCHLD), 0, 0, 0, 0, 0)
	if pid == 0 {
		_, _, _ = syscall.RawSyscall6(unix.SYS_EXIT_GROUP, 0, 0, 0, 0, 0, 0)
	}
	return int(pid), errno
}

func forks() {
	fmt.Print("!")
	for {
		if pid, errno := fork(); errno == 0 {
			_, _ = unix.Wait4(pid, nil, 0, nil)
		}
	}
}

// killed kills processes while they start others, of which the tracer then hears nothing from their parents.
func killed() {
	for range 40 {
		cmd := program("forks")
		out, err := cmd.StdoutPipe()
		must(err)
		must(cmd.Start())
		_, _ = out.Read(make([]byte, 1))
		must(cmd.Process.Kill())
		_, _ = io.Copy(io.Discard, out) // until its children have ended, too
		_ = cmd.Wait()
	}
	fmt.Println("done")
}

// stopped stops a process and lets it go on, as a shell and `docker pause` do.
func stopped() {
	cmd := program("forks")
	must(cmd.Start())
	var stop, resume unix.WaitStatus
	must(cmd.Process.Signal(unix.SIGSTOP))
	_, _ = unix.Wait4(cmd.Process.Pid, &stop, unix.WUNTRACED, nil)
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", cmd.Process.Pid))
	must(cmd.Process.Signal(unix.SIGCONT))
	_, _ = unix.Wait4(cmd.Process.Pid, &resume, unix.WCONTINUED, nil)
	fmt.Printf("stopped: %t, continued: %t\n", stop.Stopped() && !strings.Contains(string(status), "(sleeping)"),
		resume.Continued())
	must(cmd.Process.Kill())
	_ = cmd.Wait()
}

// zombies leaves processes without waiting for them.
func zombies() {
	var left []int
	for len(left) < 100 {
		pid, errno := fork()
		if errno != 0 {
			fmt.Printf("%v: %t\n", errno, len(left) > 30 && len(left) < 60)
			break
		}
		left = append(left, pid)
	}
	for _, pid := range left {
		_, _ = unix.Wait4(pid, nil, 0, nil)
	}
	var err error
	if _, errno := fork(); errno != 0 {
		err = errno
	}
	fmt.Println("after waiting:", err)
}

func escape() {
	_, untraced := inThread(unix.SYS_CLONE, unix.CLONE_UNTRACED|unix.CLONE_THREAD) // the kernel would say EINVAL
	_, newer := inThread(unix.SYS_CLONE3)
	fmt.Printf("%v, %v\n", untraced, newer)
}

func memory() {
	var i unix.Sysinfo_t
	must(unix.Sysinfo(&i))
	fmt.Println(i.Totalram*uint64(i.Unit)>>20, i.Freeram*uint64(i.Unit)>>20)
}
