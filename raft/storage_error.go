package raft

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/meshswarm/meshswarm/state"
)

// StorageError is what Run returns when the storage failed: this manager must stop, because otherwise it could
// acknowledge entries that are not on disk, or serve changes that were never committed.
type StorageError struct {
	// File is the log's file or the snapshot's directory that failed.
	File string
	// Doing is the operation that failed.
	Doing string
	// Damaged: the files cannot be trusted any more, and only the other managers' state, or a backup, helps.
	// Otherwise (no space, no permission) the same files can be used again as soon as the cause is gone.
	Damaged bool
	Err     error
}

func (e *StorageError) Error() string { return fmt.Sprintf("%s in %s: %v", e.Doing, e.File, e.Err) }

func (e *StorageError) Unwrap() error { return e.Err }

// Advice says what the operator can do about the cause.
func (e *StorageError) Advice() string {
	switch {
	case errors.Is(e.Err, state.ErrNewer):
		return "nothing was changed: the newer program can continue with it"
	case errors.Is(e.Err, errOlder):
		return "an older meshswarm wrote it, and this version cannot read it"
	case errors.Is(e.Err, errLock):
		return "enable file locks there, or move the data directory to a local disk"
	case errors.Is(e.Err, errStalled):
		return "check the disk, and what else uses it"
	case errors.Is(e.Err, syscall.ENOSPC), errors.Is(e.Err, syscall.EDQUOT), errors.Is(e.Err, syscall.EFBIG):
		return "free some space on its file system"
	case errors.Is(e.Err, syscall.EROFS):
		return "make its file system writable again; the kernel's log says why it is not"
	case errors.Is(e.Err, fs.ErrPermission):
		return "give this account access to it again"
	case errors.Is(e.Err, syscall.EMFILE), errors.Is(e.Err, syscall.ENFILE):
		return "raise the limit of open files (ulimit -n)"
	case errors.Is(e.Err, syscall.EIO):
		return "the disk fails: replace it"
	case e.Damaged:
		return "check the disk and the memory of this machine"
	}
	return "make it usable again"
}

// temporary errors leave the files unchanged.
var temporary = []error{
	syscall.ENOSPC, syscall.EDQUOT, syscall.EFBIG, syscall.EROFS, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM,
	fs.ErrPermission, errStalled,
}

// damages reports whether the files cannot be trusted after err. After a failed sync the content on disk is unknown,
// whatever the reason was: the kernel drops the pages that it could not write, and still returns them to readers.
func damages(err error) bool {
	if errors.Is(err, state.ErrNewer) || errors.Is(err, ErrInUse) || errors.Is(err, errLock) {
		return false
	}
	var path *fs.PathError
	mayBeTemporary := errors.Is(err, errStalled) || (errors.As(err, &path) && path.Op != "sync")
	if !mayBeTemporary {
		return true
	}
	for _, t := range temporary {
		if errors.Is(err, t) {
			return false
		}
	}
	return true
}

// failStop records the first failure of the storage. From then on nothing is written, and Run returns that error: after
// a failed write the content on disk is unknown, and this manager could acknowledge entries that are not there.
type failStop struct {
	failed chan struct{}

	mu  sync.Mutex
	err *StorageError
}

func newFailStop() *failStop { return &failStop{failed: make(chan struct{})} }

// Err returns the first failure, nil if there was none.
func (f *failStop) Err() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err == nil {
		return nil
	}
	return f.err
}

// fail records an error, and returns the first one.
func (f *failStop) fail(file, doing string, err error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err == nil {
		f.err = &StorageError{File: file, Doing: doing, Damaged: damages(err), Err: err}
		close(f.failed)
	}
	return f.err
}

// Writable checks whether a manager that stopped for lack of space or permission can start again. It returns an error
// unless a few entries of the largest size can be written beside dir.
func Writable(dir string) error {
	f, err := os.CreateTemp(filepath.Dir(dir), ".room-*")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.Write(make([]byte, 4*state.MaxBatch))
	return errors.Join(err, f.Sync(), f.Close())
}
