package netstack

import (
	"cmp"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// spliceFrom is the size in bytes from which two calls of splice(2) cost less than two copies.
	spliceFrom = 16 << 10
	// maxPipes pipes of pipeSize bytes take a sixteenth of an account's usual quota (fs.pipe-user-pages-soft), which
	// its tasks need, too. A pipe is busy while its data waits for a slow peer. Without one, data is copied.
	maxPipes, pipeSize = 16, 256 << 10
	// copySize is the most that is copied in one step, and so what a slow peer keeps occupied.
	copySize = 32 << 10
)

var (
	copyBuffers = sync.Pool{New: func() any { return new(make([]byte, copySize)) }}
	leanBuffers = sync.Pool{New: func() any { return new(make([]byte, leanBuffer)) }}
)

// pipePool moves data between two kernel sockets. The zero value is ready. Safe for concurrent use.
type pipePool struct {
	mu     sync.Mutex
	idle   []pipe // all are empty
	busy   int
	closed bool
}

type pipe struct{ out, in int }

// move is duplex.take for two kernel sockets.
func (p *pipePool) move(dst, src *hostConn, n int) (int, error) {
	if n >= spliceFrom {
		// splice(2) stops at urgent data, which only a read skips.
		if moved, err := p.splice(dst, src, n); moved > 0 || err != nil {
			return moved, err
		}
	}
	pool := &copyBuffers
	if n <= leanBuffer {
		pool = &leanBuffers
	}
	pooled := pool.Get().(*[]byte)
	defer pool.Put(pooled)
	buffer := *pooled
	n, err := src.receive(buffer[:min(n, len(buffer))], 0)
	if err != nil {
		return 0, err
	}
	return dst.sendAll(buffer[:n])
}

// splice moves up to n bytes through a pipe, without copying. It returns 0 and no error if it has taken nothing from
// src.
func (p *pipePool) splice(dst, src *hostConn, n int) (int, error) {
	through, ok := p.get()
	if !ok {
		return 0, nil
	}
	taken := 0
	_ = src.raw.Control(func(fd uintptr) { taken, _ = rawSplice(fd, uintptr(through.in), n) })
	sent, err := dst.sendWith(taken, func(fd uintptr, done int) (int, error) {
		return rawSplice(uintptr(through.out), fd, taken-done)
	})
	if sent < taken {
		p.discard(through)
	} else {
		p.put(through)
	}
	return sent, err
}

// rawSplice calls splice(2) without waiting.
func rawSplice(from, to uintptr, n int) (int, error) {
	for {
		done, _, errno := syscall.RawSyscall6(unix.SYS_SPLICE, from, 0, to, 0, uintptr(n), unix.SPLICE_F_NONBLOCK)
		switch errno {
		case 0:
			return int(done), nil
		case unix.EINTR:
		default:
			return 0, errno
		}
	}
}

func (p *pipePool) get() (through pipe, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if last := len(p.idle) - 1; last >= 0 {
		through, ok = p.idle[last], true
		p.idle = p.idle[:last]
	} else if p.busy < maxPipes {
		through, ok = openPipe()
	}
	if ok {
		p.busy++
	}
	return through, ok
}

// openPipe fails if the account has used up its descriptors, or its quota for pipes.
func openPipe() (pipe, bool) {
	var fds [2]int
	if unix.Pipe2(fds[:], unix.O_NONBLOCK|unix.O_CLOEXEC) != nil {
		return pipe{}, false
	}
	through := pipe{out: fds[0], in: fds[1]}
	if _, err := unix.FcntlInt(uintptr(through.in), unix.F_SETPIPE_SZ, pipeSize); err != nil {
		through.close()
		return pipe{}, false
	}
	return through, true
}

func (p *pipePool) put(through pipe) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.busy--
	if p.closed {
		through.close()
		return
	}
	p.idle = append(p.idle, through)
}

// discard is put for a pipe that still has data.
func (p *pipePool) discard(through pipe) {
	through.close()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.busy--
}

func (p *pipePool) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, through := range p.idle {
		through.close()
	}
	p.idle, p.closed = nil, true
}

func (p pipe) close() {
	_ = unix.Close(p.out)
	_ = unix.Close(p.in)
}

// sendAll is Write with raw system calls.
func (c *hostConn) sendAll(b []byte) (int, error) {
	return c.sendWith(len(b), func(fd uintptr, done int) (int, error) {
		return transfer(unix.SYS_SENDTO, fd, unsafe.SliceData(b[done:]), len(b)-done, unix.MSG_NOSIGNAL)
	})
}

// sendWith calls send whenever the socket has room, until n bytes are sent. It stores a reset for the reader, because
// the kernel reports it only once.
func (c *hostConn) sendWith(n int, send func(fd uintptr, done int) (int, error)) (int, error) {
	var state struct { // one allocation
		done int
		err  error
	}
	closed := c.raw.Write(func(fd uintptr) bool {
		c.writer.mu.Lock()
		defer c.writer.mu.Unlock()
		for state.done < n {
			sent, err := send(fd, state.done)
			state.done += sent
			if err == unix.EAGAIN {
				return false
			}
			if err != nil {
				state.err = err
				c.writer.noteLocked(err)
				break
			}
		}
		return true
	})
	return state.done, cmp.Or(closed, state.err)
}

// noteFailure keeps an error of a read, which may be nil, and returns why the connection has broken, if it has.
func (c *hostConn) noteFailure(err error) error {
	c.writer.mu.Lock()
	defer c.writer.mu.Unlock()
	c.writer.failure = cmp.Or(c.writer.failure, err)
	return c.writer.failure
}

// whileOpen returns an error if the socket is closed. It has the signature of a raw Read or Write, for awaitPassage,
// but ignores its argument and deadlines.
func (c *hostConn) whileOpen(func(uintptr) bool) error { return c.raw.Control(func(uintptr) {}) }
