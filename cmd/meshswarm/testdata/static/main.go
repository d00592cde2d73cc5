// TestStaticWithCgo builds this program together with static.go. It uses what package net and os/user take from the C
// library, and then starts threads under a filter like gVisor's.
package main

import (
	"fmt"
	"net"
	"os/user"
	"runtime"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

func main() {
	fmt.Println(net.LookupPort("tcp", "http"))
	hosts, err := net.LookupHost("localhost")
	fmt.Println(len(hosts) > 0, err)
	fmt.Println(must(user.LookupId("0")).Username, must(user.Lookup("root")).Uid)
	fmt.Println(must(user.LookupGroupId("0")).Name, must(user.LookupGroup("root")).Gid)
	fmt.Println(user.LookupId("1234567"))

	runtime.GOMAXPROCS(2) // else Go itself calls sched_getaffinity, once a second
	forbid(unix.SYS_BRK, unix.SYS_SCHED_GETAFFINITY, unix.SYS_OPENAT)
	var started sync.WaitGroup
	for range 500 {
		started.Add(1)
		go func() {
			runtime.LockOSThread()
			checkNoRseq()
			started.Done()
			select {}
		}()
	}
	started.Wait()
	fmt.Println("threads")
}

// checkNoRseq panics if this thread has restartable sequences. Only a thread without gets as far as the bad address.
func checkNoRseq() {
	const badAddress = ^uintptr(31)
	if _, _, errno := unix.RawSyscall6(unix.SYS_RSEQ, badAddress, 32, 0, 0, 0, 0); errno == unix.EINVAL {
		panic("the thread has restartable sequences")
	}
}

// forbid has the kernel kill the process at any of these system calls.
func forbid(calls ...uint32) {
	filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}}
	for _, call := range calls {
		filter = append(filter, unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: call, Jf: 1},
			unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_KILL_PROCESS})
	}
	filter = append(filter, unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW})
	runtime.LockOSThread()
	must(0, unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0))
	if _, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_TSYNC,
		uintptr(unsafe.Pointer(&unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}))); errno != 0 {
		panic(errno)
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
