// Package nodelock locks a node's data directory, and says which node holds the lock, and on which machine.
//
// Machines may share the account's home directory. Each of them then has a label, which is in the names of its default
// data directory, socket and unit (home.go). Paths without a label are called plain: they are those of a home that is
// not shared, and stay with a node that already has them.
package nodelock

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// exitTimeout is how long a node that is shutting down may still hold the lock after its socket has closed.
const exitTimeout = 10 * time.Second

const lockName = "lock"

// Owner is written into the lock file, for the error message of a second node with the same directory.
type Owner struct {
	PID    int    `json:"PID"`
	Socket string `json:"Socket"`
	// Machine is where the process runs. Versions before 0.6 leave it out.
	Machine Machine `json:"Machine,omitzero"`

	// Locked reports whether the owner still holds the lock.
	Locked bool `json:"-"`
	// Elsewhere reports whether the owner is a node of another machine that shares the directory. PID and Socket then
	// mean nothing here.
	Elsewhere bool `json:"-"`
	// Moved reports whether the owner is a stopped node of another machine in a directory that does not look shared.
	// Its disk was moved, restored or cloned, or nothing shows the sharing yet. The node counts as this machine's.
	Moved bool `json:"-"`
	// Unclaimed reports whether the owner is a stopped node from before 0.6 in a directory that other machines see. The
	// lock file then does not say whose node it is.
	Unclaimed bool `json:"-"`
}

// Lock creates the directory if needed and locks it until the file is closed. The kernel releases the lock when
// the last process with that file ends, however it ends. If the owner is shutting down, Lock waits for it, so
// that `up` may follow `down` directly.
func Lock(ctx context.Context, dir, socket string) (*os.File, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("create data directory: %w: choose another with --data-dir", err)
	}
	f, err := os.OpenFile(filepath.Join(dir, lockName), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open data directory: %w: make it writable or choose another with --data-dir", err)
	}
	err = awaitLock(ctx, f)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		f.Close()
		by, _ := LastOwner(dir)
		return nil, by.InUseError(dir)
	}
	if err != nil {
		f.Close()
		return nil, fmt.Errorf("lock data directory %s: %w", dir, err)
	}
	earlier, _ := ownerOf(f) // there may be none
	err = writeOwner(f, Owner{PID: os.Getpid(), Socket: socket, Machine: identify().record(earlier.Machine)})
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		err = nil // a full disk must not keep a node from starting
	}
	if err != nil {
		f.Close()
		return nil, fmt.Errorf("write to data directory %s: %w", dir, err)
	}
	return f, nil
}

// writeOwner overwrites the file before it shortens it, so a full disk does not lose the record. Other machines see it
// only after the sync, because the file stays open.
func writeOwner(lock *os.File, by Owner) error {
	text, err := json.Marshal(by)
	if err != nil {
		return err
	}
	if _, err := lock.WriteAt(text, 0); err != nil {
		return err
	}
	return errors.Join(lock.Truncate(int64(len(text))), lock.Sync())
}

// awaitLock takes the lock, unless its owner is a running node.
func awaitLock(ctx context.Context, f *os.File) error {
	ctx, cancel := context.WithTimeout(ctx, exitTimeout)
	defer cancel()
	for {
		err := tryLock(f, exclusiveLock)
		if !errors.Is(err, syscall.EWOULDBLOCK) {
			return err
		}
		if by, _ := ownerOf(f); by.Answers(ctx) && by.exists() {
			return err
		}
		if ctxtime.Sleep(ctx, 20*time.Millisecond) != nil {
			return err
		}
	}
}

func ownerOf(lock io.ReaderAt) (by Owner, err error) {
	err = json.NewDecoder(io.NewSectionReader(lock, 0, 4096)).Decode(&by)
	return by, err
}

// LastOwner returns the node that runs with a directory, or has done so last.
func LastOwner(dir string) (Owner, error) { return thisHost().lastOwner(dir) }

func (h host) lastOwner(dir string) (Owner, error) {
	f, err := os.Open(filepath.Join(dir, lockName))
	if err != nil {
		return Owner{}, err
	}
	defer f.Close()
	by, err := ownerOf(f)
	lockErr := tryLock(f, sharedLock)
	by.Locked = errors.Is(lockErr, syscall.EWOULDBLOCK)
	if lockErr != nil && !by.Locked { // the file system cannot tell
		by.Locked = by.exists()
	}
	by.Elsewhere = err == nil && h.isElsewhere(by, f)
	isStoppedHere := err == nil && !by.Locked && !by.Elsewhere
	by.Moved = isStoppedHere && by.Machine != Machine{} && h.identify().likeness(by.Machine) == 0
	by.Unclaimed = err == nil && !by.Locked && by.Machine == Machine{} && h.isShared(dir)
	return by, err
}

// isElsewhere reports whether the owner in a lock file is a node of another machine.
func (h host) isElsewhere(by Owner, lock *os.File) bool {
	dir := filepath.Dir(lock.Name())
	isRecorded := by.Machine != Machine{}
	if !by.Locked { // a local disk that has moved to another machine takes its node along
		return isRecorded && h.isShared(dir) && h.identify().likeness(by.Machine) == 0
	}
	if by.hasOpen(lock) {
		return false
	}
	if !isRecorded {
		return h.onNetwork(dir)
	}
	self := h.identify()
	isTwin := h.onNetwork(dir) && self.lacksCard(by.Machine) // it may have this machine's name and ID
	return isTwin || self.likeness(by.Machine) == 0
}

// hasOpen reports whether the process with the owner's ID on this machine has a file open for writing. Reading does not
// count: on another machine, that ID may belong to a command that looks at the file, or to a thread of this process.
func (o Owner) hasOpen(f *os.File) bool {
	dir := fmt.Sprintf("/proc/%d/fd", o.PID)
	fds, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrPermission) { // its binary may have capabilities
		return o.Answers(context.Background())
	}
	file, _ := f.Stat()
	return slices.ContainsFunc(fds, func(fd fs.DirEntry) bool {
		link, err := fd.Info() // it has the descriptor's mode
		if err != nil || link.Mode()&0o200 == 0 {
			return false
		}
		open, err := os.Stat(filepath.Join(dir, fd.Name()))
		return err == nil && os.SameFile(open, file)
	})
}

// Where names the owner's machine.
func (o Owner) Where() string { return cmp.Or(o.Machine.Name, "another machine") }

// The kinds of lock that tryLock takes.
const (
	sharedLock    = false
	exclusiveLock = true
)

// Runs reports whether an owner from LastOwner still holds the lock and answers on this machine. The socket alone would
// not prove it, because another node may be using it by now.
func (o Owner) Runs(ctx context.Context) bool { return o.Locked && !o.Elsewhere && o.Answers(ctx) }

// exists reports whether the owner's process exists. If it was killed, its agent still answers for a moment.
func (o Owner) exists() bool {
	_, err := FindProcess(o.PID)
	return err == nil
}

// Answers reports whether a process listens on the owner's socket.
func (o Owner) Answers(ctx context.Context) bool {
	c, err := new(net.Dialer).DialContext(ctx, "unix", o.Socket)
	if err != nil {
		return false
	}
	c.Close()
	return true
}

// InUseError is the error for a directory whose lock this owner holds.
func (o Owner) InUseError(dir string) error {
	if o.PID == 0 {
		return fmt.Errorf("a node already runs with data directory %s", dir)
	}
	if o.Elsewhere {
		return fmt.Errorf("a node already runs with data directory %s, on %s: each machine needs its own directory, "+
			"so leave out --data-dir or choose another", dir, o.Where())
	}
	return fmt.Errorf("a node already runs with data directory %[1]s: process %[2]d, socket %[3]s: use it, or end it "+
		"first: `kill %[2]d` leaves its tasks running, `meshswarm -H unix://%[3]s down` does not", dir,
		o.PID, o.Socket)
}

// MaxLog is the size at which the log of a node is renamed to log.1, replacing the one before.
const MaxLog = 10 << 20
