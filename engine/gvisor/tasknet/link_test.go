package tasknet

import (
	"os"
	"runtime"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Go's runtime and gVisor signal their own threads all the time, which interrupts poll even with SA_RESTART.
func TestSignalsDoNotShortenPatience(t *testing.T) {
	pair := must(unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0))(t)
	defer unix.Close(pair[0])
	defer unix.Close(pair[1])
	for err := error(nil); err != unix.EAGAIN; {
		_, err = unix.Write(pair[0], make([]byte, 4096))
		if err != nil && err != unix.EAGAIN {
			t.Fatal(err)
		}
	}

	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	thread, waited := unix.Gettid(), make(chan struct{})
	var signaling sync.WaitGroup
	defer signaling.Wait()
	defer close(waited)
	signaling.Go(func() {
		for {
			select {
			case <-waited:
				return
			case <-time.After(time.Millisecond):
				_ = unix.Tgkill(os.Getpid(), thread, unix.SIGURG)
			}
		}
	})
	began := time.Now()
	(&link{fd: pair[0]}).awaitRoom()
	if took := time.Since(began); took < writePatience {
		t.Errorf("waited for %v, want %v", took, writePatience)
	}
}
