package native

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"strconv"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Fork starts another process in a container that runs, for `docker exec` or a health check. A launcher would take ten
// times as long as a small check does. So a thread of the shim joins the container, prepares a list of system calls,
// and forks. Its child makes these calls, of which the last executes the program.
//
// Until then the child has the shim's memory and executable. It is a copy and shares nothing, the container cannot look
// into it, and the shim must have been executed from a read-only mount (OpenProgram).
type Fork struct {
	Config
	// First is a pidfd of the container's first process. Group is the directory of its control group; nil: none.
	First int
	Group *os.File
	// Streams are the standard input, output and error. With Terminal, they become the controlling terminal.
	Streams  [3]*os.File
	Terminal bool

	script script
	socket *os.File // the shim's end of script.socket
}

// script is what the child does.
type script struct {
	// steps has three parts. The child waits for a byte on its socket before steps[waits]. From steps[programs] on,
	// each executes a file, and the next is tried if the user may not execute it.
	steps           []step
	waits, programs int
	// socket takes the number of a step that has failed, and its error. An exec closes it.
	socket int
}

// Start creates the process as a child of the calling thread, which it moves into the container for good. The goroutine
// must stay locked to the thread until it ends. The process waits for Launch, so the caller can begin to trace it.
func (f *Fork) Start() (*os.Process, error) {
	proc, err := unix.Open("/proc", unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open /proc: %w", err)
	}
	defer unix.Close(proc)
	ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(ends[1])
	f.socket, f.script.socket = os.NewFile(uintptr(ends[0]), "forked process"), ends[1]
	streams, err := f.enter()
	for _, fd := range streams {
		defer unix.Close(fd)
	}
	if err != nil {
		return nil, err
	}
	if err := f.writeScript(streams); err != nil {
		return nil, err
	}
	pid, errno := f.clone()
	if errno != 0 {
		return nil, fmt.Errorf("start a process in the container: %w", errno)
	}
	p, _ := os.FindProcess(pid) // it cannot fail for a child
	if err := setOOMScore(proc, strconv.Itoa(pid), f.Process.OOMScoreAdj); err != nil {
		_ = p.Kill()
		_, _ = p.Wait()
		return nil, err
	}
	return p, nil
}

// enter moves the calling thread into the container's namespaces and the process' working directory, and opens the
// process' streams there.
//
// The process does not join the container's cgroup namespace, but gets a new one with the same root. From within the
// container's, the kernel would not let a thread in the shim's control group start a process in the container's group
// (nsdelegate).
func (f *Fork) enter() (streams []int, err error) {
	if err := unix.Unshare(unix.CLONE_FS); err != nil {
		return nil, err
	}
	if err := unix.Setns(f.First, Namespaces&^unix.CLONE_NEWCGROUP); err != nil {
		return nil, fmt.Errorf("enter the container: %w", err)
	}
	if err := changeDirectory(f.Process.Cwd); err != nil {
		return nil, err
	}
	for i, given := range f.Streams {
		own, err := f.ownStream(int(given.Fd()))
		if err != nil {
			return streams, fmt.Errorf("prepare descriptor %d: %w", i, err)
		}
		streams = append(streams, own)
	}
	return streams, nil
}

func (f *Fork) writeScript(streams []int) error {
	s := &f.script
	for i, fd := range streams {
		s.steps = append(s.steps, call("prepare the streams", unix.SYS_DUP3, uintptr(fd), uintptr(i)))
	}
	// Close-on-exec is not enough: a script's first line could name its interpreter through one of these.
	const closing = "close the shim's descriptors"
	if s.socket > 3 {
		s.steps = append(s.steps, call(closing, unix.SYS_CLOSE_RANGE, 3, uintptr(s.socket)-1))
	}
	s.steps = append(s.steps, call(closing, unix.SYS_CLOSE_RANGE, uintptr(s.socket)+1, math.MaxUint32))
	s.waits = len(s.steps)
	s.steps = append(s.steps,
		call("hide the process", unix.SYS_PRCTL, unix.PR_SET_DUMPABLE, 0),
		call("start a session", unix.SYS_SETSID))
	if f.Terminal {
		s.steps = append(s.steps, call("take the terminal", unix.SYS_IOCTL, 0, unix.TIOCSCTTY, 1))
	}
	for _, l := range f.Process.Rlimits {
		limit := call("set the limit "+l.Type, unix.SYS_PRLIMIT64, 0, uintptr(Resource(l.Type)))
		s.steps = append(s.steps, limit.pointing(2, unsafe.Pointer(&unix.Rlimit{Cur: l.Soft, Max: l.Hard})))
	}
	confinement, err := f.confinement()
	if err != nil {
		return err
	}
	s.steps = append(s.steps, f.secureBits()...)
	s.steps = append(s.steps, confinement...)
	s.programs = len(s.steps)
	programs, err := f.programs()
	s.steps = append(s.steps, programs...)
	return err
}

// programs returns a step for each file that may be the process' program. This thread still has all privileges, so the
// first may be one that the user must not execute.
func (f *Fork) programs() (steps []step, err error) {
	paths, err := findProgram(f.Process)
	if err != nil {
		return nil, err
	}
	args, argsErr := syscall.SlicePtrFromStrings(f.Process.Args)
	env, envErr := syscall.SlicePtrFromStrings(f.Process.Env)
	if argsErr != nil || envErr != nil {
		return nil, errors.New("the command or its environment has a NUL byte")
	}
	for _, path := range paths {
		name, err := unix.BytePtrFromString(path)
		if err != nil {
			return nil, err
		}
		s := call("exec "+path, unix.SYS_EXECVE).pointing(0, unsafe.Pointer(name))
		steps = append(steps, s.pointing(1, unsafe.Pointer(&args[0])).pointing(2, unsafe.Pointer(&env[0])))
	}
	return steps, nil
}

// cloneArgs is the kernel's struct clone_args.
type cloneArgs struct {
	flags, pidfd, childTID, parentTID, exitSignal, stack, stackSize, tls, setTID, setTIDSize, cgroup uint64
}

// clone forks, and returns the ID of the child. Only a control group needs clone3, which some filters refuse.
func (f *Fork) clone() (pid int, _ unix.Errno) {
	fork := call("", unix.SYS_CLONE, unix.CLONE_NEWCGROUP|uintptr(unix.SIGCHLD))
	if f.Group != nil {
		args := &cloneArgs{
			flags: unix.CLONE_NEWCGROUP | unix.CLONE_INTO_CGROUP, exitSignal: uint64(unix.SIGCHLD),
			cgroup: uint64(f.Group.Fd()),
		}
		fork = call("", unix.SYS_CLONE3, 0, unsafe.Sizeof(*args)).pointing(0, unsafe.Pointer(args))
	}
	return f.script.runInChild(&fork)
}

// Launch lets the process go on, and returns when it has executed its program.
func (f *Fork) Launch() error {
	_, sent := f.socket.Write([]byte{1})
	var report [8]byte
	if _, err := io.ReadFull(f.socket, report[:]); errors.Is(err, io.EOF) {
		return sent
	} else if err != nil {
		return err
	}
	failed, errno := binary.NativeEndian.Uint32(report[:]), binary.NativeEndian.Uint32(report[4:])
	if int(failed) >= len(f.script.steps) {
		return errors.New("the process has failed to start")
	}
	return f.script.steps[failed].explain(unix.Errno(errno))
}

// Close releases the socket of a process for which Start was called.
func (f *Fork) Close() { _ = f.socket.Close() }

// These are the runtime's hooks around the fork of package syscall. It keeps them for gVisor, which forks in this way.

//go:linkname beforeFork syscall.runtime_BeforeFork
func beforeFork()

//go:linkname afterFork syscall.runtime_AfterFork
func afterFork()

//go:linkname afterForkInChild syscall.runtime_AfterForkInChild
func afterForkInChild()

// runInChild makes the call fork, and runs the script in the child. The child has one thread, and Go's locks may be
// held by others. So it must not allocate, write a pointer, or call a function that could grow the stack.
//
//go:noinline
//go:norace
func (s *script) runInChild(fork *step) (pid int, _ unix.Errno) {
	beforeFork()
	child, _, errno := syscall.RawSyscall6(fork.trap, fork.args[0], fork.args[1], 0, 0, 0, 0)
	if child != 0 || errno != 0 {
		afterFork()
		return int(child), errno
	}
	afterForkInChild()
	var report [2]uint32
	for i := range s.steps {
		if i == s.waits {
			n, _, _ := syscall.RawSyscall(unix.SYS_READ, uintptr(s.socket), uintptr(unsafe.Pointer(&report)), 1)
			if n != 1 {
				break // the shim is gone
			}
		}
		errno := s.steps[i].run()
		report = [2]uint32{uint32(i), uint32(errno)}
		tryNext := i >= s.programs && errno == unix.EACCES
		if errno != 0 && !tryNext {
			break
		}
	}
	_, _, _ = syscall.RawSyscall(unix.SYS_WRITE, uintptr(s.socket), uintptr(unsafe.Pointer(&report)), 8)
	for {
		_, _, _ = syscall.RawSyscall(unix.SYS_EXIT_GROUP, 126, 0, 0)
	}
}
