package supervisor

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// Config says which system calls the supervisor answers. With the zero value, a container needs no supervisor.
type Config struct {
	// Users are emulated.
	Users bool `json:"users,omitempty"`
	// Pids is how many processes and threads the container may have, and Memory how many bytes; zero: no limit.
	Pids   int64 `json:"pids,omitempty"`
	Memory int64 `json:"memory,omitempty"`
}

// Supervisor supervises the processes of one container.
type Supervisor struct {
	cfg Config
	// owner is the user whom the kernel shows as the owner of all files.
	owner uint32
	users users
	// used returns the container's memory in bytes.
	used func() int64
	// proc is the machine's /proc: a tracer's thread may be in the container's mount namespace.
	proc int
	// outside is the inode of the shim's PID namespace.
	outside uint64

	mu    sync.Mutex
	tasks int64 // processes and threads that count against the limit, with those in ended
	ended []int // they count until their parents have waited for them
	// unmet and known are what Unmet returns.
	unmet string
	known chan struct{}
}

// New returns a supervisor. used returns how many bytes of memory the container uses.
func New(cfg Config, used func() int64) (*Supervisor, error) {
	proc, err := unix.Open("/proc", unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open /proc: %w", err)
	}
	s := &Supervisor{cfg: cfg, owner: uint32(os.Getuid()), used: used, proc: proc, known: make(chan struct{})}
	s.users.status, s.users.all = s.status, map[int]user{}
	s.outside = s.stat(os.Getpid(), "ns/pid").Ino
	return s, nil
}

// Unmet returns the first program whose demands on the owners of files cannot be met, or "". The channel is closed
// when there is one.
func (s *Supervisor) Unmet() (program string, known <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.unmet, s.known
}

func (s *Supervisor) noteUnmet(program string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unmet == "" {
		s.unmet = program
		close(s.known)
	}
}

// reserve counts another process or thread, and reports whether the limit allows it.
func (s *Supervisor) reserve() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	full := func() bool { return s.cfg.Pids > 0 && s.tasks >= s.cfg.Pids }
	if n := len(s.ended); full() || n%256 == 255 {
		s.ended = slices.DeleteFunc(s.ended, func(tid int) bool { return s.status(tid)("State") != "Z (zombie)" })
		s.tasks -= int64(n - len(s.ended))
	}
	if full() {
		return false
	}
	s.tasks++
	return true
}

// release gives back what reserve has counted: for a thread that has ended, or with 0 for one that never began.
func (s *Supervisor) release(tid int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if tid != 0 && s.cfg.Pids > 0 {
		s.ended = append(s.ended, tid)
	} else {
		s.tasks--
	}
}

// stat describes a file of a thread in /proc; it is empty if the thread is gone.
func (s *Supervisor) stat(tid int, name string) (st unix.Stat_t) {
	_ = unix.Fstatat(s.proc, fmt.Sprintf("%d/%s", tid, name), &st, 0)
	return st
}

// read returns the beginning of a thread's file in /proc; it is empty if the thread is gone.
func (s *Supervisor) read(tid int, name string, most int64) []byte {
	fd, err := unix.Openat(s.proc, fmt.Sprintf("%d/%s", tid, name), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil
	}
	f := os.NewFile(uintptr(fd), name)
	defer f.Close()
	data, _ := io.ReadAll(io.LimitReader(f, most))
	return data
}

// status returns the fields of /proc/TID/status; they are empty if the thread is gone.
func (s *Supervisor) status(tid int) (field func(name string) string) {
	data := s.read(tid, "status", 1<<20)
	return func(name string) string {
		_, rest, _ := bytes.Cut(append([]byte("\n"), data...), []byte("\n"+name+":"))
		line, _, _ := bytes.Cut(rest, []byte("\n"))
		return strings.TrimSpace(string(line))
	}
}
