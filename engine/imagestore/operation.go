package imagestore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/docker/go-units"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// operation protects files from removal while a pull, a load or other work uses them. When it ends, the files that
// neither an image nor another operation needs are removed.
type operation struct {
	s    *Store
	held []string
	// These are set in a pull that has been suspended.
	manifest digest.Digest
	expiry   *time.Timer
}

func (s *Store) begin() *operation { return &operation{s: s} }

// hold protects files from removal until the operation ends, even files that do not exist yet. Calls for one operation
// must not be concurrent.
func (o *operation) hold(paths ...string) {
	o.s.mu.Lock()
	defer o.s.mu.Unlock()
	for _, p := range paths {
		o.s.held[p]++
	}
	o.held = append(o.held, paths...)
}

// holdImage keeps all forms of an image.
func (o *operation) holdImage(e *entry) {
	o.hold(slices.Concat(e.files, e.stems, []string{e.root, e.top})...)
}

func (o *operation) end() {
	o.s.mu.Lock()
	defer o.s.unlock()
	for _, p := range o.held {
		o.s.held[p]--
		if o.s.held[p] == 0 {
			delete(o.s.held, p)
		}
	}
	o.s.sweep()
}

// keepUnfinished is how long the files of a failed download wait for the next attempt. Tests change it.
var keepUnfinished = time.Hour

// suspend keeps the files of a pull beyond the end of the operation, in place of those of an earlier attempt.
func (o *operation) suspend(manifest digest.Digest) {
	s, kept := o.s, &operation{s: o.s, held: o.held}
	o.held = nil
	s.abandon(manifest)
	s.mu.Lock()
	defer s.mu.Unlock()
	kept.manifest, kept.expiry = manifest, time.AfterFunc(keepUnfinished, func() { s.abandon(manifest) })
	s.unfinished = append(s.unfinished, kept)
}

// abandon releases the files that failed pulls of a manifest have kept, or with "" those of all failed pulls. It
// reports whether there were any.
func (s *Store) abandon(manifest digest.Digest) bool {
	var ended []*operation
	s.mu.Lock()
	s.unfinished = slices.DeleteFunc(s.unfinished, func(o *operation) bool {
		if manifest != "" && o.manifest != manifest {
			return false
		}
		ended = append(ended, o)
		return true
	})
	s.mu.Unlock()
	for _, o := range ended {
		o.expiry.Stop()
		o.end()
	}
	return len(ended) > 0
}

// job is a file that one operation is producing, and that others can wait for.
type job struct {
	done    chan struct{}
	current atomic.Int64 // bytes
}

// watchEvery is how often an operation reports the progress of a file.
const watchEvery = 200 * time.Millisecond

// once calls produce if the file at path does not exist. If another operation is already making that file, once waits
// for it, and calls produce only if the other one fails. produce counts its progress in the job, which is passed to
// watch from time to time. The caller holds the file.
func (s *Store) once(
	ctx context.Context, path string, watch func(*job), produce func(*job) error,
) (existed bool, err error) {
	for {
		s.mu.Lock()
		if _, err := os.Stat(path); err == nil || !errors.Is(err, fs.ErrNotExist) {
			s.mu.Unlock()
			return true, err
		}
		j := s.jobs[path]
		if j != nil {
			s.mu.Unlock()
			if err := j.wait(ctx, watch); err != nil {
				return false, err
			}
			continue
		}
		j = &job{done: make(chan struct{})}
		s.jobs[path] = j
		s.mu.Unlock()
		failed := make(chan error, 1)
		go func() {
			err := produce(j)
			s.mu.Lock()
			delete(s.jobs, path)
			s.mu.Unlock()
			failed <- err
			close(j.done)
		}()
		_ = j.wait(context.WithoutCancel(ctx), watch) // produce ends with ctx itself
		return false, <-failed
	}
}

func (j *job) wait(ctx context.Context, watch func(*job)) error {
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	for {
		select {
		case <-j.done:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-tick.C:
			watch(j)
		}
	}
}

// produce writes a new file, and puts it at its path when it is complete and on the disk.
func (s directory) produce(path string, write func(*os.File) error) error {
	f, err := os.CreateTemp(filepath.Join(s.dir, tempDir), "")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name()) // gone after the rename
	if err := write(f); err != nil {
		f.Close()
		return err
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}

// put stores a blob whose digest is not known in advance, and holds it. It replaces an existing copy, which may be
// damaged.
func (o *operation) put(r io.Reader) (ocispec.Descriptor, error) {
	f, err := os.CreateTemp(filepath.Join(o.s.dir, tempDir), "")
	if err != nil {
		return ocispec.Descriptor{}, err
	}
	defer os.Remove(f.Name())
	defer f.Close()
	sum := digest.SHA256.Digester()
	n, err := io.Copy(&roomy{w: io.MultiWriter(f, sum.Hash()), s: o.s}, r)
	if err != nil {
		return ocispec.Descriptor{}, err
	}
	d := ocispec.Descriptor{Digest: sum.Digest(), Size: n}
	path := o.s.blob(d.Digest)
	o.hold(path)
	if old, err := os.Stat(path); err == nil { // the images with this blob do not become suspect
		_ = os.Chtimes(f.Name(), time.Time{}, old.ModTime())
	}
	if err := f.Sync(); err != nil {
		return d, err
	}
	return d, os.Rename(f.Name(), path)
}

// The store leaves reserve bytes of the disk to the rest of the node, and checks the free space after every roomEvery
// bytes that it writes.
const (
	reserve   = 64 << 20
	roomEvery = 32 << 20
)

// room returns an error if the disk has no space for size more bytes, even after the files of failed pulls and the
// build cache are removed. The error is a syscall.ENOSPC.
func (s *Store) room(size int64) error {
	free, err := s.free()
	if err != nil {
		return err
	}
	missing := size + reserve - int64(free)
	if missing <= 0 {
		return nil
	}
	if s.abandon("") || (s.shrink != nil && s.shrink(missing+roomEvery) > 0) {
		return s.room(size)
	}
	return fmt.Errorf("%w: the disk of %s has only %s left, of which %s stay free for the node, and the image needs "+
		"at least %s more: see `meshswarm system df`", syscall.ENOSPC, s.dir, units.BytesSize(float64(free)),
		units.BytesSize(reserve), units.BytesSize(float64(missing)))
}

// roomy is a writer that fails when the disk runs short of space.
type roomy struct {
	w       io.Writer
	s       *Store
	written int64
	checked bool
}

func (r *roomy) Write(b []byte) (int, error) {
	if !r.checked || r.written >= roomEvery {
		if err := r.s.room(int64(len(b))); err != nil {
			return 0, err
		}
		r.checked, r.written = true, 0
	}
	n, err := r.w.Write(b)
	r.written += int64(n)
	return n, err
}
