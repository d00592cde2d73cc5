package sandbox

import (
	"errors"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

// A connect that waits for a busy listener goes on after a signal, and ends at its limit.
func TestConnectIsInterrupted(t *testing.T) {
	socket := func() int {
		fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { unix.Close(fd) })
		return fd
	}
	listener, first, waiting := socket(), socket(), socket()
	loopback := &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}
	if err := errors.Join(unix.Bind(listener, loopback), unix.Listen(listener, 0)); err != nil {
		t.Fatal(err)
	}
	to, err := unix.Getsockname(listener)
	if err != nil {
		t.Fatal(err)
	}
	if err := connectWithin(first, to, time.Minute); err != nil {
		t.Fatal(err)
	}
	if !await(listener, unix.POLLIN, int(time.Minute.Milliseconds())) {
		t.Fatal("the first connection does not fill the listener's queue")
	}

	thread, result := make(chan int), make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		thread <- unix.Gettid()
		result <- connectWithin(waiting, to, 100*time.Millisecond)
	}()
	id := <-thread
	polltest.Until(t, "the connect ends", func() bool {
		_ = unix.Tgkill(unix.Getpid(), id, unix.SIGURG) // the signal with which Go preempts a goroutine
		return len(result) > 0
	})
	if err := <-result; !errors.Is(err, unix.ETIMEDOUT) {
		t.Errorf("got %v, want %v", err, unix.ETIMEDOUT)
	}
}
