package supervisor

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
)

// Seen is what a process and its descendants have done.
type Seen struct {
	// UID and GID belong to the last non-root process that has failed soon after its start; zero: none has.
	UID, GID uint32
	// Setuid is the name of the last set-user-ID program that has failed so.
	Setuid string
	// Crash is the signal of a fault for which the container's first process was killed.
	Crash unix.Signal
}

// soon is how long a program may take to find that it cannot work, and how long its parents may take to give up after
// that.
const soon = 10 * time.Second

// Tracer follows a process and its descendants. Only the thread that has made it can use it.
type Tracer struct {
	s       *Supervisor
	first   int
	threads map[int]*thread
	seen    Seen
	failed  time.Time // when seen last got a failure
	// cloning is how many threads are in clone. A new thread may stop before its parent reports it, and then waits in
	// unknown. If the parent is killed meanwhile, that never happens: lost is the last such parent.
	cloning int
	unknown map[int]unix.WaitStatus
	lost    thread
}

type thread struct {
	id int
	credentials
	checker
	// inside: it runs a program of the container, not of the runtime, and counts against the limit.
	inside  bool
	cloning bool
	// correct is set while the thread is in a call whose result the tracer may change.
	correct func(result int64) int64
	// began is when it has started its program or given up root. setuid names that program if it has made it root.
	began  time.Time
	setuid string
}

// Trace makes the calling thread, to which the goroutine must be locked, the tracer of its child. The child has not yet
// installed the filter, and gets the user as its emulated one.
func (s *Supervisor) Trace(pid int, user specs.User) (*Tracer, error) {
	const options = unix.PTRACE_O_EXITKILL | unix.PTRACE_O_TRACESECCOMP | unix.PTRACE_O_TRACESYSGOOD |
		unix.PTRACE_O_TRACEEXEC | unix.PTRACE_O_TRACECLONE | unix.PTRACE_O_TRACEFORK | unix.PTRACE_O_TRACEVFORK
	if err := ptrace(unix.PTRACE_SEIZE, pid, 0, options); err != nil {
		return nil, fmt.Errorf("supervise the container's processes (ptrace): %w", err)
	}
	first := thread{id: pid, credentials: credentialsOf(user)}
	return &Tracer{
		s: s, first: pid, threads: map[int]*thread{pid: &first}, unknown: map[int]unix.WaitStatus{}, lost: first,
	}, nil
}

// Run answers calls until the child and all its descendants have ended. It calls ended as soon as the child has.
func (t *Tracer) Run(ended func(unix.WaitStatus, Seen)) {
	for {
		var status unix.WaitStatus
		id, err := unix.Wait4(-1, &status, unix.WALL|unix.WNOTHREAD, nil)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return
		}
		if th := t.threads[id]; th != nil {
			t.handle(th, status)
		} else {
			t.unknown[id] = status
		}
		for id := range t.unknown {
			if t.cloning == 0 {
				t.adopt(id, t.lost, t.lost.inside && t.s.reserve())
			}
		}
		if id == t.first && !status.Stopped() {
			t.first = 0
			if status.ExitStatus() > 0 && time.Since(t.failed) > soon { // it has another reason
				t.seen = Seen{Crash: t.seen.Crash}
			}
			ended(status, t.seen)
		}
	}
}

// handle acts on a stop or the end of a thread. Requests fail if it is killed meanwhile, and its end is reported next.
func (t *Tracer) handle(th *thread, status unix.WaitStatus) {
	if !status.Stopped() {
		t.noteFailure(th, status)
		t.forget(th, th.id)
		return
	}
	resume, deliver := unix.PTRACE_CONT, unix.Signal(0)
	event, signal := int(status>>16), status.StopSignal()
	switch {
	case event == unix.PTRACE_EVENT_SECCOMP:
		th.closes = 0
		if c, err := stoppedCall(th.id); err == nil {
			if result, answered := t.answer(th, c); answered {
				_ = skip(th.id, c, result)
			}
		}
	case event == unix.PTRACE_EVENT_EXEC:
		th = t.executed(th)
	case event == unix.PTRACE_EVENT_STOP:
		if signal != unix.SIGTRAP { // stopped by a signal, until SIGCONT
			resume = unix.PTRACE_LISTEN
		}
	case event != 0 && th.cloning:
		if child, err := unix.PtraceGetEventMsg(th.id); err == nil {
			th.cloning = false
			t.cloning--
			t.adopt(int(child), *th, th.inside)
		}
	case event != 0: // a thread from before the filter
	case signal == unix.SIGTRAP|0x80:
		t.aroundCall(th)
	default:
		deliver = signal
		t.endIfCrashed(th, signal)
	}
	_, follow := t.shownOwner(th)
	stopsAtCalls := follow || th.cloning || th.correct != nil
	if resume == unix.PTRACE_CONT && stopsAtCalls {
		resume = unix.PTRACE_SYSCALL
	}
	_ = ptrace(resume, th.id, 0, uintptr(deliver))
}

// aroundCall acts on a stop before or after a system call. Only a followed thread stops before one.
func (t *Tracer) aroundCall(th *thread) {
	c, err := stoppedCall(th.id)
	if err != nil {
		return
	}
	if c.op == unix.PTRACE_SYSCALL_INFO_ENTRY {
		t.entering(th, c)
		return
	}
	t.cloneFailed(th) // or it would have reported its child
	if correct := th.correct; correct != nil {
		th.correct = nil
		if result := correct(c.number); result != c.number {
			_ = skip(th.id, c, result)
		}
	}
}

// noteFailure records a thread in t.seen if it has failed soon after its start, as programs do that refuse the owner of
// a file.
func (t *Tracer) noteFailure(th *thread, status unix.WaitStatus) {
	failed := status.ExitStatus() > 0 || status.Signal() == unix.SIGABRT
	if !failed || !th.inside || time.Since(th.began) > soon {
		return
	}
	if th.setuid != "" {
		t.seen.Setuid = th.setuid
		t.failed = time.Now()
	} else if !th.user.has(0) {
		t.seen.UID, t.seen.GID = th.user.effective, th.group.effective
		t.failed = time.Now()
	}
}

// adopt follows a new thread.
func (t *Tracer) adopt(id int, parent thread, counted bool) {
	th := &thread{id: id, credentials: parent.credentials, checker: parent.inherited(), inside: counted}
	th.began = parent.began
	t.s.users.set(th)
	if parent.inside && !counted {
		_ = unix.Kill(id, unix.SIGKILL) // it has lost its place with its parent
	}
	t.threads[id] = th
	if status, ok := t.unknown[id]; ok {
		delete(t.unknown, id)
		t.handle(th, status)
	}
}

func (t *Tracer) cloneFailed(th *thread) {
	if !th.cloning {
		return
	}
	th.cloning = false
	t.cloning--
	if th.inside {
		t.s.release(0)
	}
}

// forget drops a thread that has ended. zombie is its ID if it counts against the limit until its parent has waited for
// it, else 0.
func (t *Tracer) forget(th *thread, zombie int) {
	if th.cloning {
		t.lost = *th
	}
	t.cloneFailed(th)
	if th.inside {
		t.s.release(zombie)
	}
	delete(t.threads, th.id)
	t.s.users.remove(th.id)
}

// executed follows the start of another program. The thread that has started it takes the ID of the process' leader.
func (t *Tracer) executed(th *thread) *thread {
	if former, err := unix.PtraceGetEventMsg(th.id); err == nil && int(former) != th.id {
		if other := t.threads[int(former)]; other != nil {
			t.forget(th, 0)
			delete(t.threads, other.id)
			t.s.users.remove(other.id)
			other.id = th.id
			t.threads[th.id] = other
			th = other
		}
	}
	if !th.inside && t.s.stat(th.id, "ns/pid").Ino != t.s.outside {
		// As with a control group, `docker exec` works at the limit, too.
		t.s.mu.Lock()
		t.s.tasks++
		t.s.mu.Unlock()
		th.inside = true
	}
	if !t.s.cfg.Users {
		return th
	}
	// Files have one owner here. Nearly all programs with this bit are root's.
	setuid := t.s.stat(th.id, "exe").Mode&unix.S_ISUID != 0
	th.began, th.setuid = time.Now(), ""
	if setuid {
		field := t.s.status(th.id)
		setuid = field("NoNewPrivs") == "0"
		if setuid && th.user.effective != 0 {
			th.setuid = field("Name")
		}
	}
	th.exec(setuid)
	t.s.users.set(th)
	th.checker = checkerOf(string(t.s.read(th.id, "cmdline", 256)))
	if th.demand == severalOwners || (th.demand == severalUnlessRoot && t.s.owner != 0) {
		t.s.noteUnmet(th.name)
	}
	return th
}

// endIfCrashed kills the first process of a PID namespace that has a fault and no handler for it. While that process is
// traced, the kernel drops the signal, and it would repeat the fault for ever.
func (t *Tracer) endIfCrashed(th *thread, signal unix.Signal) {
	switch signal {
	case unix.SIGSEGV, unix.SIGBUS, unix.SIGILL, unix.SIGFPE, unix.SIGTRAP, unix.SIGSYS:
	default:
		return
	}
	field := t.s.status(th.id)
	caught, _ := strconv.ParseUint(field("SigCgt"), 16, 64)
	if caught&(1<<(signal-1)) == 0 && strings.HasSuffix(field("NStgid"), "\t1") && fromKernel(th.id) {
		t.seen.Crash = signal
		_ = unix.Kill(th.id, unix.SIGKILL)
	}
}
