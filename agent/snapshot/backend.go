package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/meshswarm/meshswarm/internal/durable"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state/reason"
)

// backend stores objects that never change. Names have slashes. An object that is missing gives fs.ErrNotExist.
type backend interface {
	// put stores an object whole or not at all, and durably.
	put(ctx context.Context, name string, data []byte) error
	// get returns exactly length bytes.
	get(ctx context.Context, name string, offset, length int64) ([]byte, error)
	// list returns the sizes of all objects below a prefix that ends in a slash, by their whole names.
	list(ctx context.Context, prefix string) (map[string]int64, error)
	// clone gives an object a second name, without sending its content.
	clone(ctx context.Context, from, to string) error
	// remove succeeds also if the object is missing.
	remove(ctx context.Context, name string) error
}

// stallTimeout is how long a store or another node may make no progress.
var stallTimeout = time.Minute

// ErrStalled is wrapped by errors about a store or node that has stopped answering.
var ErrStalled = errors.New("no progress")

// watchdog cancels a context unless it is told of progress.
type watchdog struct {
	timer  *time.Timer
	cancel context.CancelCauseFunc
}

func watch(ctx context.Context) (context.Context, watchdog) {
	ctx, cancel := context.WithCancelCause(ctx)
	stalled := fmt.Errorf("%w for %v", ErrStalled, stallTimeout)
	return ctx, watchdog{time.AfterFunc(stallTimeout, func() { cancel(stalled) }), cancel}
}

func (d watchdog) progress() { d.timer.Reset(stallTimeout) }

func (d watchdog) stop() {
	d.timer.Stop()
	d.cancel(nil)
}

// watched is a reader that calls progress before each read.
type watched struct {
	io.Reader
	progress func()
}

func (w watched) Read(p []byte) (int, error) {
	w.progress()
	return w.Reader.Read(p)
}

// directory is a backend in the file system.
type directory struct {
	root string
	// mounted is set for an off-site directory that the user has named. Its root is never created, because it may be on
	// a disk that is not mounted. The gate limits concurrent calls, because each call that hangs blocks a thread.
	mounted gate
	// foreign is set for a directory that another process maintains. list then leaves old temporary files alone.
	foreign bool
}

// rootError is the error for an off-site directory that cannot be reached. It is never taken for a missing object. If
// the directory does not exist, it matches ErrLost.
type rootError struct{ stat error }

func (e rootError) Error() string { return "the off-site directory must exist: " + e.stat.Error() }

func (e rootError) Is(target error) bool {
	return target == ErrLost && errors.Is(e.stat, fs.ErrNotExist)
}

// stopTimeout is how long a canceled call may take to end. A mounted directory that hangs delays a stop by that much.
const stopTimeout = 10 * time.Second

// call runs f, and waits for it even if ctx ends, so that nothing is written after the caller has stopped. It gives up
// only on a mounted directory that hangs, as network file systems do.
func (d directory) call(ctx context.Context, f func() error) error {
	if err := context.Cause(ctx); err != nil {
		return err
	}
	if d.mounted == nil {
		return f()
	}
	ctx, dog := watch(ctx)
	defer dog.stop()
	if err := d.mounted.enter(ctx); err != nil {
		return fmt.Errorf("%s: %w", d.root, err)
	}
	done := make(chan error, 1)
	go func() {
		defer d.mounted.leave()
		if _, err := os.Stat(d.root); err != nil {
			done <- rootError{err}
			return
		}
		done <- f()
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	cause := context.Cause(ctx)
	if !errors.Is(cause, ErrStalled) {
		select {
		case <-done:
		case <-time.After(stopTimeout):
		}
	}
	return fmt.Errorf("%s: %w", d.root, cause)
}

func makeDir(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := makeDir(filepath.Dir(dir)); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return durable.SyncDir(filepath.Dir(dir))
}

func (d directory) put(ctx context.Context, name string, data []byte) error {
	return d.call(ctx, func() error {
		path := filepath.Join(d.root, name)
		if err := makeDir(filepath.Dir(path)); err != nil {
			return err
		}
		return durable.WriteFile(path, data)
	})
}

func (d directory) clone(ctx context.Context, from, to string) error {
	return d.call(ctx, func() error {
		path := filepath.Join(d.root, to)
		if err := makeDir(filepath.Dir(path)); err != nil {
			return err
		}
		if err := os.Link(filepath.Join(d.root, from), path); err != nil {
			return err
		}
		return durable.SyncDir(filepath.Dir(path))
	})
}

func (d directory) get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	data := make([]byte, length)
	return data, d.call(ctx, func() error {
		f, err := os.Open(filepath.Join(d.root, name))
		if err != nil {
			return err
		}
		defer f.Close()
		if _, err = f.ReadAt(data, offset); err == io.EOF {
			return damaged("%s is too short", name)
		}
		return err
	})
}

// temporary matches the files that put leaves in a crash. A user's directory may have other hidden files.
var temporary = lazyregexp.New(`^\.([0-9a-f]{12}(-[0-9]+-[0-9]+)?|[0-9a-f]{32})\.[0-9]+$`)

func (d directory) list(ctx context.Context, prefix string) (map[string]int64, error) {
	sizes := map[string]int64{}
	visit := func(name string, e fs.DirEntry, err error) error {
		if ctx.Err() != nil { // call waits for the walk, which can be long
			return context.Cause(ctx)
		}
		var info fs.FileInfo
		if err == nil && !e.IsDir() {
			info, err = e.Info()
		}
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return fmt.Errorf("list %s: %w", d.root, err)
		case e.IsDir():
		case !strings.HasPrefix(e.Name(), "."):
			sizes[name] = info.Size()
		case !d.foreign && temporary.MatchString(e.Name()) && time.Since(info.ModTime()) > 24*time.Hour:
			os.Remove(filepath.Join(d.root, name))
		}
		return nil
	}
	return sizes, d.call(ctx, func() error {
		return fs.WalkDir(os.DirFS(d.root), strings.TrimSuffix(prefix, "/"), visit)
	})
}

func (d directory) remove(ctx context.Context, name string) error {
	return d.call(ctx, func() error {
		path := filepath.Join(d.root, name)
		if err := os.Remove(path); errors.Is(err, fs.ErrNotExist) {
			return nil
		} else if err != nil {
			return err
		}
		return durable.SyncDir(filepath.Dir(path))
	})
}

// ownDisk is a node's backend. What its disk cannot read comes back as zeros, and so counts as damaged and is stored
// again: bad sectors, and the checksums of btrfs and ZFS, show as EIO.
type ownDisk struct {
	backend
	// headers is the directory of the snapshots' headers.
	headers string
}

// expire removes the header of a snapshot without waiting for the disk. If a power failure brings it back, the
// snapshot is still whole (see remove), and expires again.
func (d ownDisk) expire(id string) error {
	if err := os.Remove(filepath.Join(d.headers, id)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// remove first makes sure that no expired header can come back, because that header may need the object.
func (d ownDisk) remove(ctx context.Context, name string) error {
	if err := durable.SyncDir(d.headers); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return d.backend.remove(ctx, name)
}

func (d ownDisk) get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	data, err := d.backend.get(ctx, name, offset, length)
	if errors.Is(err, syscall.EIO) {
		return data, nil
	}
	return data, err
}

// ErrReadOnly is returned for every change to an off-site store that was opened read-only (see ReadOnly).
var ErrReadOnly = reason.Public("this swarm was restored from a backup, and only reads its off-site stores: unless " +
	"this is a drill, run `meshswarm swarm take-over`").As(reason.StoreReadOnly).Err()

// readOnly is a backend that refuses changes.
type readOnly struct{ backend }

func (readOnly) put(context.Context, string, []byte) error   { return ErrReadOnly }
func (readOnly) clone(context.Context, string, string) error { return ErrReadOnly }
func (readOnly) remove(context.Context, string) error        { return ErrReadOnly }

// scratchFile returns a temporary file, and the function that closes it. Where the system allows that, the file has no
// name, so that a crash leaves nothing.
func scratchFile(dir string) (*os.File, func(), error) {
	f, err := os.CreateTemp(dir, ".scratch-")
	if err != nil {
		return nil, nil, err
	}
	os.Remove(f.Name())
	return f, func() {
		f.Close()
		os.Remove(f.Name())
	}, nil
}
