package conformance

import (
	"flag"
	"net/netip"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

var longWait = flag.Duration("patience", 90*time.Second, "how long to wait for something that has to happen")

// briefWait is how long a trial waits for something that need not happen. It is enough for an idle machine.
const briefWait = 3 * time.Second

// A trial is one case on one path. Its methods fail the test if they cannot set the case up.
type trial struct {
	*socketCase
	ends
	t    *testing.T
	path *path
	// port is the server's, and the one that the client connects to.
	port int
	// awaitFault returns when the agent has been killed and is back.
	awaitFault func()
	// buffer is for reading datagrams.
	buffer []byte
}

// accepts reports whether an outcome is the kernel's or a listed one.
func (tr *trial) accepts(o outcome) bool {
	listed := listedFor(tr.socketCase, tr.path)
	return o == tr.socketCase.kernel || (listed != nil && slices.Contains(listed.outcomes, o))
}

// patience returns how long to wait before concluding that nothing happens, which would be the given outcome. The wait
// is brief only if that outcome passes, so a slow machine cannot fail the trial.
func (tr *trial) patience(ifNothing outcome) time.Duration {
	if tr.accepts(ifNothing) {
		return briefWait
	}
	return *longWait
}

func (tr *trial) destination() string { return netip.AddrPortFrom(tr.to, uint16(tr.port)).String() }

func (tr *trial) must(err error) {
	tr.t.Helper()
	if err != nil {
		tr.t.Fatal(err)
	}
}

// await waits for a state that the case depends on.
func (tr *trial) await(what string, reached func() bool) {
	tr.t.Helper()
	if !within(*longWait, reached) {
		tr.t.Fatalf("not within %v: %s", *longWait, what)
	}
}

// within polls, and reports whether a state is reached in time.
func within(limit time.Duration, reached func() bool) bool {
	backoff := ctxtime.Backoff{First: time.Millisecond, Max: 200 * time.Millisecond}
	for began, n := time.Now(), 0; ; n++ {
		last := time.Since(began) > limit
		if reached() {
			return true
		}
		if last {
			return false
		}
		time.Sleep(backoff.Pause(n))
	}
}

// swarmPool has the subnets of the tasks' networks.
var swarmPool, standIns = netip.MustParsePrefix("10.232.0.0/13"), netip.MustParsePrefix("240.0.0.0/4")

// through runs a case at another address of the entry node.
func through(entry string, run func(*trial) outcome) func(*trial) outcome {
	return func(tr *trial) outcome {
		tr.to = netip.MustParseAddr(entry)
		return run(tr)
	}
}

// sourceOutcome compares the source that the server has seen with the client's own.
func (tr *trial) sourceOutcome(own, seen netip.AddrPort) outcome {
	want := own.Addr()
	if tr.masquerade.IsValid() {
		want = tr.masquerade
	}
	switch {
	case isPort(tr.path) && swarmPool.Contains(seen.Addr()):
		return neighbor
	case standIns.Contains(seen.Addr()):
		return standIn
	case seen.Addr() != want:
		return otherAddress
	case seen.Port() != own.Port():
		return otherPort
	}
	return kept
}

// A namespace is the path of a network namespace.
type namespace string

// do calls f on a thread in the namespace. The sockets that f opens stay there.
func (ns namespace) do(f func() error) error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so that the thread ends with this goroutine
		if err := lab.Enter(string(ns)); err != nil {
			result <- err
			return
		}
		result <- f()
	}()
	return <-result
}

// control calls f with the descriptor of a socket.
func (tr *trial) control(socket syscall.Conn, f func(fd int) error) {
	tr.t.Helper()
	raw, err := socket.SyscallConn()
	tr.must(err)
	tr.must(raw.Control(func(fd uintptr) { err = f(int(fd)) }))
	tr.must(err)
}

func (tr *trial) setOption(socket syscall.Conn, level, option, value int) {
	tr.t.Helper()
	tr.control(socket, func(fd int) error { return unix.SetsockoptInt(fd, level, option, value) })
}
