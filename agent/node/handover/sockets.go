package handover

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// Sockets are the listeners of an agent that outlive it in an upgrade. The zero value is ready, and a nil one passes
// nothing on. Safe for concurrent use.
type Sockets struct {
	mu sync.Mutex
	// opened has the last socket of each name; its owner may have closed it.
	opened map[string]syscall.Conn
	// optional has the names of MarkOptional.
	optional map[string]bool
	// kept are copies that stay open until Release: inherited, or to be passed on.
	kept map[string]int
}

func socketName(network, addr string) string { return network + " " + addr }

// Listen returns the inherited listener of an address, or else the result of open.
func (s *Sockets) Listen(network, addr string, open func() (net.Listener, error)) (net.Listener, error) {
	return take(s, socketName(network, addr), net.FileListener, open)
}

// ListenPacket is Listen for datagrams.
func (s *Sockets) ListenPacket(network, addr string, open func() (net.PacketConn, error)) (net.PacketConn, error) {
	return take(s, socketName(network, addr), net.FilePacketConn, open)
}

func take[T any](s *Sockets, name string, adopt func(*os.File) (T, error), open func() (T, error)) (T, error) {
	if s == nil {
		return open()
	}
	f, err := s.inherited(name)
	var socket T
	switch {
	case err != nil:
	case f == nil:
		socket, err = open()
	default:
		defer f.Close()
		socket, err = adopt(f)
	}
	if c, ok := any(socket).(syscall.Conn); ok && err == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.opened == nil {
			s.opened = map[string]syscall.Conn{}
		}
		s.opened[name] = c
	}
	return socket, err
}

// inherited returns a copy of a kept socket, nil if there is none.
func (s *Sockets) inherited(name string) (*os.File, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	kept, ok := s.kept[name]
	if !ok {
		return nil, nil
	}
	fd, err := unix.FcntlInt(uintptr(kept), unix.F_DUPFD_CLOEXEC, 3)
	if err != nil {
		return nil, fmt.Errorf("take over %s: %w", name, err)
	}
	return os.NewFile(uintptr(fd), name), nil
}

// MarkOptional says that the next agent can also open a socket again, so that it closes for a moment.
func (s *Sockets) MarkOptional(network, addr string) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.optional == nil {
		s.optional = map[string]bool{}
	}
	s.optional[socketName(network, addr)] = true
}

// Keep holds the sockets that are open now until Release, even if their owners close them. Optional ones take at most
// half of the free descriptors, those with the lowest ports first.
func (s *Sockets) Keep() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	spare := (freeFiles() + len(s.kept)) / 2
	for _, name := range slices.SortedFunc(maps.Keys(s.opened), comparePorts) {
		if s.optional[name] && spare <= 0 {
			continue
		}
		switch fd, err := Dup(s.opened[name]); {
		case errors.Is(err, net.ErrClosed):
			delete(s.opened, name)
			delete(s.optional, name)
		case err != nil:
			return fmt.Errorf("keep %s open: %w", name, err)
		default:
			s.keepLocked(name, fd)
			spare--
		}
	}
	return nil
}

// comparePorts orders the names of sockets by the numbers at their ends.
func comparePorts(a, b string) int {
	port := func(name string) int {
		n, _ := strconv.Atoi(name[strings.LastIndexByte(name, ':')+1:])
		return n
	}
	return cmp.Compare(port(a), port(b))
}

// freeFiles returns how many more descriptors this process may open. If that is unknown, it assumes plenty.
func freeFiles() int {
	var limit unix.Rlimit
	open, err := os.ReadDir("/proc/self/fd")
	if err != nil || unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) != nil {
		return math.MaxInt32
	}
	return int(min(limit.Cur, math.MaxInt32)) - len(open)
}

// Kept returns the sockets that are held, for Inherit in another process. s still owns the descriptors.
func (s *Sockets) Kept() (names []string, fds []int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, fd := range s.kept {
		names = append(names, name)
		fds = append(fds, fd)
	}
	return names, fds
}

func (s *Sockets) keepLocked(name string, fd int) {
	if old, ok := s.kept[name]; ok {
		Close(old)
	}
	if s.kept == nil {
		s.kept = map[string]int{}
	}
	s.kept[name] = fd
}

// Inherit takes the sockets of another process's Kept. It owns the descriptors, also if it fails.
func (s *Sockets) Inherit(names []string, fds []int) error {
	if len(names) != len(fds) {
		Close(fds...)
		return fmt.Errorf("got %d sockets of %d", len(fds), len(names))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, name := range names {
		s.keepLocked(name, fds[i])
	}
	return nil
}

// Shared reports whether the socket of an address is held for an upgrade, so that another agent may be serving it, or
// is about to.
func (s *Sockets) Shared(network, addr string) bool {
	if s == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	_, ok := s.kept[socketName(network, addr)]
	return ok
}

// Release closes the copies of Keep and Inherit. A socket that has no other owner is closed by that.
func (s *Sockets) Release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, fd := range s.kept {
		Close(fd)
	}
	s.kept = nil
}
