package imagecopy

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/docker/go-units"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/filesystem"
)

const (
	// keepStaged is how long the layers of an interrupted transfer wait for the next attempt.
	keepStaged = time.Hour
	// diskReserve is the space that transfers leave to the rest of the node.
	diskReserve = 64 << 20
	copyBuffer  = 128 << 10
)

var errWrongLayer = errors.New("a layer does not have the content that the image's digests describe")

// diskError is an error of this node's own disk. The transfer then falls back to the whole archive, which needs no
// staging.
type diskError struct{ err error }

func (e *diskError) Error() string { return e.err.Error() }
func (e *diskError) Unwrap() error { return e.err }

// staging is the directory with the layers that have arrived, in whole or in part, and that the engine does not have
// yet. A file belongs to the transfer that has claimed its layer's diffID. Nothing is synced: each use verifies the
// file.
type staging struct {
	dir    string
	claims claims
	// free returns how many bytes the disk has left; tests replace it.
	free func(dir string) (int64, error)
}

func freeSpace(dir string) (int64, error) {
	var s unix.Statfs_t
	err := filesystem.Stat(dir, &s)
	return int64(s.Bavail) * int64(s.Bsize), err
}

// makeRoom creates the directory, and checks that its disk has room for twice the size, because the engine makes its
// own layers. It frees nothing.
func (s *staging) makeRoom(size int64) error {
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return &diskError{err}
	}
	free, err := s.free(s.dir)
	if err != nil {
		return &diskError{err}
	}
	if needed := 2*size + diskReserve; free < needed {
		return &diskError{fmt.Errorf("the disk of %s has %s left, and single layers need %s", s.dir,
			units.HumanSize(float64(free)), units.HumanSize(float64(needed)))}
	}
	return nil
}

func (s *staging) path(l layer) string {
	return filepath.Join(s.dir, strings.ReplaceAll(l.diffID+"-"+l.digest, "sha256:", ""))
}

// arrived returns how many bytes of a layer are here.
func (s *staging) arrived(l layer) int64 {
	info, err := os.Stat(s.path(l))
	if err != nil || info.Size() > l.size {
		return 0
	}
	return info.Size()
}

// complete reads the rest of a layer, of which offset bytes have arrived, and verifies all of it. It keeps what it has
// read if r fails, and removes a layer that is wrong.
func (s *staging) complete(l layer, offset int64, r io.Reader) error {
	f, err := os.OpenFile(s.path(l), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return &diskError{err}
	}
	defer f.Close()
	sum := sha256.New()
	if err := f.Truncate(offset); err != nil {
		return &diskError{err}
	}
	if _, err := io.Copy(sum, f); err != nil {
		return &diskError{err}
	}
	rest := l.size - offset
	n, err := io.CopyBuffer(io.MultiWriter(diskWriter{f}, sum), io.LimitReader(r, rest), make([]byte, copyBuffer))
	switch {
	case err != nil:
		return err
	case n < rest:
		return io.ErrUnexpectedEOF
	case fmt.Sprintf("sha256:%x", sum.Sum(nil)) != l.digest:
		if err := os.Remove(f.Name()); err != nil {
			return &diskError{err}
		}
		return errWrongLayer
	}
	return nil
}

// diskWriter marks its errors as those of the disk.
type diskWriter struct{ f *os.File }

func (w diskWriter) Write(b []byte) (int, error) {
	n, err := w.f.Write(b)
	if err != nil {
		return n, &diskError{err}
	}
	return n, nil
}

// remove removes layers, which the caller has claimed. prune reports a file that stays.
func (s *staging) remove(layers ...layer) {
	for _, l := range layers {
		_ = os.Remove(s.path(l))
	}
}

// prune removes the files that no transfer has written to since a time, and that none has claimed.
func (s *staging) prune(before time.Time) error {
	files, err := os.ReadDir(s.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	errs := []error{err}
	for _, f := range files {
		diffID, _, _ := strings.Cut(f.Name(), "-")
		own, ok := s.claims.try("sha256:" + diffID)
		if !ok {
			continue
		}
		if info, err := f.Info(); err == nil && info.ModTime().Before(before) {
			errs = append(errs, os.RemoveAll(filepath.Join(s.dir, f.Name())))
		}
		own.release()
	}
	return errors.Join(errs...)
}
