package copier

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/internal/filesystem"
)

// FileID identifies a file under each of its paths, and in each container.
type FileID struct {
	Device uint64 `json:"device"`
	Inode  uint64 `json:"inode"`
}

// leavesOut reports whether a name in a path of the machine is no part of its data.
func (v *Volume) leavesOut(name string, st *unix.Stat_t) bool {
	if !v.Machine || st.Mode&unix.S_IFMT != unix.S_IFDIR {
		return false
	}
	return strings.HasPrefix(name, filesystem.StagePrefix) || slices.Contains(v.Skip, FileID{uint64(st.Dev), st.Ino})
}

// visitRoot scans a volume, or a path of the machine.
func (s *scanner) visitRoot(v Volume) error {
	s.rootID = 0
	if v.File != "" {
		return s.visitFile(v)
	}
	if err := s.checkSameRoot(v); err != nil {
		return err
	}

	if err := s.visit(unix.AT_FDCWD, v.Dir+"/.", v.Name, Owner{}); err != nil || !v.Machine {
		return err
	}

	// A container keeps its mount of a directory that has been removed, and finds it empty.
	var st unix.Stat_t
	if unix.Stat(v.Dir, &st) != nil || st.Nlink == 0 {
		return fmt.Errorf("read %q: it was removed meanwhile", v.Name)
	}
	return nil
}

// checkSameRoot fails if another, empty directory has taken the place of a path that had files. That is what remains of
// a disk that is not mounted, and what an engine creates for a missing path.
func (s *scanner) checkSameRoot(v Volume) error {
	if !v.Machine {
		return nil
	}
	if err := s.removeBefore(v.Name); err != nil {
		return err
	}

	isEmpty, err := filesystem.IsEmpty(v.Dir)
	identity, unknown := filesystem.Identity(v.Dir)
	if err != nil || unknown != nil {
		return nil // the scan reports what it cannot read
	}
	id := hashBlock([]byte(identity))

	hadFiles := s.base.path == v.Name && s.base.signature != 0
	switch {
	case !isEmpty:
		s.rootID = id
	case hadFiles && s.base.signature != id:
		return fmt.Errorf("an empty directory has replaced %q, which had files: mount its disk, restore it with "+
			"`meshswarm volume restore`, or put a file there to go on without them", v.Name)
	}
	return nil
}

// visitFile scans a single file. The root of a stream is always a directory, so it makes one up.
func (s *scanner) visitFile(v Volume) error {
	target, err := filepath.EvalSymlinks(v.Dir)
	if err != nil {
		return fmt.Errorf("read %q: %w", v.Name, err)
	}
	if info, err := os.Stat(target); err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("read %q: it is no longer a file", v.Name)
	}

	if err := s.removeBefore(v.Name); err != nil {
		return err
	}
	root := &snapshot.Entry{Path: v.Name, Type: snapshot.Dir, Mode: 0o755, ModTime: time.Unix(1, 0)}
	if err := s.emit(&file{fd: -1}, root); err != nil {
		return err
	}

	return s.visit(unix.AT_FDCWD, target, v.Name+"/"+v.File, Owner{})
}

// Measure returns the bytes of the files in volumes, without holes. It stops counting above limit. It reads no file.
func Measure(ctx context.Context, volumes []Volume, limit int64) (int64, error) {
	c := counter{limit: limit, weigh: func(st *unix.Stat_t) int64 {
		if isDirectory(st) {
			return 0
		}
		return min(st.Size, st.Blocks*512) / max(int64(st.Nlink), 1)
	}}
	return c.count(ctx, volumes)
}

// asksFor reports whether an entry answers AnyFile or ModifiedSince.
func (r Request) asksFor(st *unix.Stat_t) bool {
	if r.AnyFile {
		return !isDirectory(st)
	}

	at := st.Mtim
	if st.Mode&unix.S_IFMT == unix.S_IFREG {
		at = st.Ctim // `cp -a`, rsync and tar give the files that they write old times
	}
	return !time.Unix(at.Unix()).Before(r.ModifiedSince)
}

// hasEntry reports whether some volumes have an entry that matches. It stops at the first.
func hasEntry(volumes []Volume, matches func(*unix.Stat_t) bool) (bool, error) {
	c := counter{weigh: func(st *unix.Stat_t) int64 {
		if matches(st) {
			return 1
		}
		return 0
	}}

	found, err := c.count(context.Background(), volumes)
	return found > 0, err
}

func isDirectory(st *unix.Stat_t) bool { return st.Mode&unix.S_IFMT == unix.S_IFDIR }

// counter adds up the weights of entries, until the sum is above its limit.
type counter struct {
	weigh       func(*unix.Stat_t) int64
	volume      Volume
	size, limit int64
}

func (c *counter) count(ctx context.Context, volumes []Volume) (int64, error) {
	for _, v := range volumes {
		var st unix.Stat_t
		if err := unix.Stat(v.Dir, &st); err != nil {
			return 0, err
		}

		c.volume = v
		if err := c.add(ctx, unix.AT_FDCWD, v.Dir+"/.", &st); err != nil {
			return 0, err
		}
	}
	return c.size, nil
}

// add counts a name in an open directory, with all that is below it.
func (c *counter) add(ctx context.Context, parent int, name string, st *unix.Stat_t) error {
	c.size += c.weigh(st)
	if !isDirectory(st) {
		return nil
	}

	dir := &file{dir: parent, name: name, fd: -1, stat: *st}
	defer dir.close()
	if err := dir.open(); err != nil {
		return err
	}
	names, err := list(dir)
	if err != nil {
		return err
	}

	for _, name := range names {
		if c.size > c.limit || ctx.Err() != nil {
			return context.Cause(ctx)
		}

		err := unix.Fstatat(dir.fd, name, st, unix.AT_SYMLINK_NOFOLLOW)
		if err == nil && !c.volume.leavesOut(name, st) {
			err = c.add(ctx, dir.fd, name, st)
		}
		isGone := errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ELOOP) || errors.Is(err, errReplaced)
		if err != nil && !isGone {
			return err
		}
	}
	return nil
}

// BaseSize returns the Result.Size of the scan that has written a base. f may be nil.
func BaseSize(f *os.File) (size int64) {
	if f == nil {
		return 0
	}

	for b := newBaseReader(io.NewSectionReader(f, 0, math.MaxInt64)); b.path != ""; b.next() {
		size += b.size
	}
	return size
}
