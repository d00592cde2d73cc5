package copier

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent/snapshot"
)

// settleTime is how old a file's last change has to be for its signature to count. Times are coarse, and a write sets
// them before it stores its data.
const settleTime = time.Second

// types maps the kernel's types of files to those of entries.
var types = map[uint32]snapshot.Type{
	unix.S_IFDIR: snapshot.Dir, unix.S_IFREG: snapshot.File, unix.S_IFLNK: snapshot.Symlink,
	unix.S_IFCHR: snapshot.CharDevice, unix.S_IFBLK: snapshot.BlockDevice, unix.S_IFIFO: snapshot.FIFO,
	unix.S_IFSOCK: snapshot.Socket,
}

// inode identifies a file with several names.
type inode struct{ device, number uint64 }

// linked describes the first name under which the scan has met a file with hard links.
type linked struct {
	path    string
	mode    uint32
	owner   Owner
	hash    uint64 // of its entry
	missing uint64 // names not seen yet
}

// scanner makes one pass.
type scanner struct {
	Result
	rights
	out    snapshot.Sink
	base   *baseReader
	next   *baseWriter
	urgent bool
	since  int64 // no file may change after this time; 0 allows changes
	limit  int64 // of Sent
	block  []byte
	pages  pageHashes // nil unless out is a snapshot.Patcher that may get patches
	buf    []byte
	meter  *meter

	volume Volume
	// rootID, unless 0, identifies a directory of the machine that has files. It is the signature of its record.
	rootID uint64
	// trusted is set if the volume's file system updates a file's times with each change.
	trusted bool
	links   map[inode]*linked
	// unlocked holds the ctime of files whose mode the scan itself has changed, so that this does not count as a write.
	unlocked map[inode]int64
}

// scan writes the changes since base to out, and the base after them to next.
func scan(r Request, may rights, base io.Reader, next io.Writer, out snapshot.Sink) (Result, error) {
	s := &scanner{
		out: out, base: newBaseReader(base), next: newBaseWriter(next), urgent: r.Urgent, rights: may,
		limit: cmp.Or(r.Limit, math.MaxInt64), block: make([]byte, snapshot.BlockSize), unlocked: map[inode]int64{},
		meter: r.meter,
	}
	if r.Patch {
		s.pages = r.pages
	}
	if r.Still {
		s.since = clock(unix.CLOCK_REALTIME)
		// Files get their times from a clock that lags by up to a tick.
		for i := 0; i < 20 && clock(unix.CLOCK_REALTIME_COARSE) <= s.since; i++ {
			time.Sleep(time.Millisecond)
		}
	}
	for _, v := range r.Volumes {
		var fs unix.Statfs_t
		if err := unix.Statfs(v.Dir, &fs); err != nil {
			return s.Result, fmt.Errorf("open volume %s: %w", v.Name, err)
		}
		s.volume, s.links = v, map[inode]*linked{}
		s.trusted = slices.Contains([]uint32{
			unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC,
		}, uint32(fs.Type))
		before := s.Postgres
		s.Postgres.Other = ""
		if err := s.visitRoot(v); err != nil {
			return s.Result, err
		}
		s.noteVolume(v.Name, before)
	}
	if err := s.removeBefore(""); err != nil {
		return s.Result, err
	}
	if err := errors.Join(s.base.err, s.next.end()); err != nil {
		return s.Result, fmt.Errorf("keep the list of files: %w", err)
	}
	return s.Result, out.End()
}

// removeBefore reports the paths of the base that the walk has passed without finding them.
func (s *scanner) removeBefore(path string) error {
	for s.base.before(path) {
		gone := s.base.path
		s.base.next()
		s.base.skipBelow(gone)
		if err := s.out.Entry(&snapshot.Entry{Path: gone, Type: snapshot.Removed}); err != nil {
			return err
		}
	}
	return nil
}

// errReplaced means that another file has replaced the one that the scanner was examining.
var errReplaced = errors.New("replaced")

// file is a name in an open directory. fd is -1 unless it is open itself.
type file struct {
	dir  int
	name string
	fd   int
	stat unix.Stat_t
	// relock is set if the scanner has unlocked the file, whose mode was lockedMode.
	relock     func()
	lockedMode uint32
}

func (f *file) is(kind uint32) bool { return f.stat.Mode&unix.S_IFMT == kind }

// open opens a regular file or a directory, and makes sure that it still is the same one.
func (f *file) open() error {
	const flags = unix.O_RDONLY | unix.O_NOFOLLOW | unix.O_NONBLOCK | unix.O_NOCTTY | unix.O_CLOEXEC
	fd, err := unix.Openat(f.dir, f.name, flags|unix.O_NOATIME, 0)
	if errors.Is(err, unix.EPERM) {
		fd, err = unix.Openat(f.dir, f.name, flags, 0)
	}
	if err != nil {
		return err
	}
	was := f.stat
	f.fd = fd
	if err := unix.Fstat(fd, &f.stat); err != nil {
		return err
	}
	if f.stat.Ino != was.Ino || !f.is(was.Mode&unix.S_IFMT) {
		return errReplaced
	}
	return nil
}

func (f *file) close() {
	if f.fd >= 0 {
		_ = unix.Close(f.fd)
	}
	if f.relock != nil {
		f.relock()
	}
}

// visit scans a name with all that is below it. parent is the owner of its directory.
func (s *scanner) visit(dir int, name, path string, parent Owner) error {
	if err := s.removeBefore(path); err != nil {
		return err
	}
	f := &file{dir: dir, name: name, fd: -1}
	defer f.close()
	err := unix.Fstatat(dir, name, &f.stat, unix.AT_SYMLINK_NOFOLLOW)
	if err == nil && s.volume.leavesOut(name, &f.stat) {
		return nil
	}
	if err == nil && f.is(unix.S_IFREG) {
		s.noteFile(path, f.stat.Size)
		if f.stat.Nlink == 1 && s.base.path == path && s.base.signature == s.signature(&f.stat) {
			s.keep()
			return nil
		}
	}
	var e *snapshot.Entry
	if err == nil {
		e, err = s.describe(f, path, parent)
	}
	gone := errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ELOOP) || errors.Is(err, errReplaced)
	switch {
	case gone && dir != unix.AT_FDCWD && s.since == 0:
		return nil // the next pass finds what has taken its place
	case gone && dir != unix.AT_FDCWD:
		return s.spoiled(path)
	case err != nil:
		return fmt.Errorf("read %q: %w", path, err)
	}
	if err := s.emit(f, e); err != nil {
		return err
	}
	var names []string
	if e.Type == snapshot.Dir {
		if names, err = list(f); err != nil {
			return fmt.Errorf("list %q: %w", path, err)
		}
	}
	if err := s.checkStill(f, path); err != nil {
		return err
	}
	other := s.Postgres.Other
	for _, name := range names {
		if err := s.visit(f.fd, name, path+"/"+name, Owner{e.UID, e.GID}); err != nil {
			return err
		}
	}
	s.noteDir(path, names, other)
	return nil
}

// list returns the sorted names in an open directory.
func list(f *file) ([]string, error) {
	fd, err := unix.FcntlInt(uintptr(f.fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	dir := os.NewFile(uintptr(fd), f.name)
	defer dir.Close()
	names, err := dir.Readdirnames(0)
	if errors.Is(err, unix.ENOENT) { // removed meanwhile
		return nil, nil
	}
	slices.Sort(names)
	return names, err
}

// checkStill fails if a file that has been read was changed since the pass began. If none was, the pass has the
// volumes as they were at its beginning, whoever may have tried to write.
func (s *scanner) checkStill(f *file, path string) error {
	if s.since == 0 {
		return nil
	}
	var now unix.Stat_t
	err := unix.Fstatat(f.dir, f.name, &now, unix.AT_SYMLINK_NOFOLLOW)
	changedAt := now.Ctim.Nano()
	if err != nil || now.Ino != f.stat.Ino || changedAt != f.stat.Ctim.Nano() {
		return s.spoiled(path)
	}
	// A time in the future is from before the clock was set back.
	duringPass := changedAt > s.since && changedAt <= clock(unix.CLOCK_REALTIME)
	if duringPass && changedAt != s.unlocked[inode{uint64(now.Dev), now.Ino}] {
		return s.spoiled(path)
	}
	return nil
}

func (s *scanner) spoiled(path string) error {
	s.Changed = fmt.Sprintf("%.200s", path)
	return fmt.Errorf("%.200q was changed meanwhile", path)
}

// signature hashes the metadata that shows whether a file has changed. It never returns 0, which stands for unknown.
func (s *scanner) signature(st *unix.Stat_t) uint64 {
	var seen Owner
	if s.volume.Owner != nil {
		seen = *s.volume.Owner
	}
	s.buf = s.buf[:0]
	for _, n := range [...]uint64{
		st.Ino, uint64(st.Size), uint64(st.Ctim.Nano()), uint64(st.Mtim.Nano()), uint64(st.Mode), uint64(st.Nlink),
		uint64(st.Uid)<<32 | uint64(st.Gid), uint64(seen.UID)<<32 | uint64(seen.GID),
	} {
		s.buf = binary.LittleEndian.AppendUint64(s.buf, n)
	}
	return hashBlock(s.buf)
}

// keep copies the record of an unchanged file from the base to the next base.
func (s *scanner) keep() {
	s.Files++
	s.next.record(s.base.record)
	for s.base.left > 0 && s.base.err == nil {
		hash, count := s.base.take(s.base.left)
		s.next.run(hash, count)
	}
	s.Size += s.base.size
	s.base.next()
}

// describe returns a file's entry. It opens regular files and directories.
func (s *scanner) describe(f *file, path string, parent Owner) (*snapshot.Entry, error) {
	st := &f.stat
	e := &snapshot.Entry{Path: path, Type: types[st.Mode&unix.S_IFMT]}
	if first := s.links[inode{uint64(st.Dev), st.Ino}]; first != nil && e.Type != snapshot.Dir {
		e.Type, e.Link = snapshot.HardLink, first.path
		e.ModTime = time.Unix(st.Mtim.Unix())
		e.Mode, e.UID, e.GID = first.mode, first.owner.UID, first.owner.GID
		return e, nil
	}
	owner, _ := s.unrecorded(st, parent)
	err := s.unlock(f, path, owner)
	if err != nil {
		return nil, err
	}
	switch e.Type {
	case snapshot.File:
		err = f.open()
		e.Size, e.Sparse = st.Size, st.Blocks*512 < st.Size
	case snapshot.Dir:
		err = f.open()
	case snapshot.Symlink:
		var n int
		if n, err = unix.Readlinkat(f.dir, f.name, s.block); errors.Is(err, unix.EINVAL) {
			err = errReplaced
		}
		e.Link = string(s.block[:max(n, 0)])
	case snapshot.CharDevice, snapshot.BlockDevice:
		e.Major, e.Minor = unix.Major(uint64(st.Rdev)), unix.Minor(uint64(st.Rdev))
	}
	if err != nil {
		return nil, err
	}
	owner, kept := s.unrecorded(st, parent) // it may have changed before the file was open
	e.Mode = st.Mode & 0o7777
	e.UID, e.GID = owner.UID, owner.GID
	e.ModTime = time.Unix(st.Mtim.Unix())
	if e.Xattrs, err = f.xattrs(s.block); err != nil {
		return nil, err
	}
	restoreKept(e, kept || rootsAlone(st.Uid, st.Mode))
	if f.relock != nil && !isDevice(e.Type) && e.Mode == st.Mode&0o7777 { // the mode could not be recorded
		e.Mode = f.lockedMode
	}
	return e, e.Check()
}

// emit sends what has changed of an entry and its blocks, and puts them into the next base.
func (s *scanner) emit(f *file, e *snapshot.Entry) error {
	s.buf = snapshot.AppendEntry(s.buf[:0], e)
	r := record{path: e.Path, entry: xxhash.Sum64(s.buf), blocks: e.Blocks()}
	if e.Path == s.volume.Name {
		r.signature = s.rootID
	}
	id := inode{uint64(f.stat.Dev), f.stat.Ino}
	if first := s.links[id]; e.Type == snapshot.HardLink {
		r.entry += 3*first.hash + id.number // the receiver links again when the first name may have another file
		first.missing--
		if first.missing == 0 {
			delete(s.links, id)
		}
	} else if f.stat.Nlink > 1 && e.Type != snapshot.Dir {
		s.links[id] = &linked{e.Path, e.Mode, Owner{e.UID, e.GID}, r.entry, uint64(f.stat.Nlink) - 1}
	}
	base := s.base
	if base.path != e.Path {
		base = &baseReader{}
	}
	if e.Type == snapshot.File {
		r.size = min(e.Size, f.stat.Blocks*512)
		if base.signature == s.signature(&f.stat) {
			s.keep()
			return nil
		}
		var err error
		if r.signature, err = s.settle(f); err != nil {
			return fmt.Errorf("write %q to the disk: %w", e.Path, err)
		}
	}
	s.Files++
	s.Size += r.size
	s.next.record(r)
	sent := false
	announce := func() error {
		if sent {
			return nil
		}
		sent = true
		return s.out.Entry(e)
	}
	if err := s.blocks(f, e, base, announce); err != nil {
		return err
	}
	changed := base.path == "" || base.entry != r.entry
	if base.path != "" {
		base.next()
	}
	if e.Type != snapshot.Dir {
		s.base.skipBelow(e.Path) // it was a directory
	}
	if changed {
		return announce()
	}
	return nil
}

// settle returns the signature of a file that is about to be read, or 0 if it may change without a new one. A write
// through mmap updates the times only if the page was clean, so the pages are written out first.
func (s *scanner) settle(f *file) (uint64, error) {
	const whole = unix.SYNC_FILE_RANGE_WAIT_BEFORE | unix.SYNC_FILE_RANGE_WRITE | unix.SYNC_FILE_RANGE_WAIT_AFTER
	age := time.Duration(clock(unix.CLOCK_REALTIME) - f.stat.Ctim.Nano())
	if f.stat.Ctim.Nsec == 0 { // the file system may have whole seconds
		age -= time.Second
	}
	if !s.trusted || s.urgent || age < settleTime {
		return 0, nil
	}
	var err error
	s.meter.excuse(func() { err = unix.SyncFileRange(f.fd, 0, 0, whole) })
	switch err {
	case nil:
		return s.signature(&f.stat), nil
	case unix.EIO, unix.ENOSPC: // the kernel may report the lost data only to this call
		return 0, err
	}
	return 0, nil
}

// blocks reads a file, and sends the blocks that differ from those of base. It calls announce before each.
func (s *scanner) blocks(f *file, e *snapshot.Entry, base *baseReader, announce func() error) error {
	for at, all := int64(0), e.Blocks(); at < all; {
		from, to := f.extent(at, all)
		if from > at {
			s.next.run(0, from-at)
		}
		for at < from {
			hash, count := base.take(from - at)
			if hash != 0 {
				if err := announce(); err != nil {
					return err
				}
				if err := s.out.Hole(at, count); err != nil {
					return err
				}
			}
			at += count
		}
		for ; at < to; at++ {
			data := s.block[:e.BlockLen(at)]
			if err := f.read(data, at*snapshot.BlockSize); err != nil {
				return fmt.Errorf("read %q: %w", e.Path, err)
			}
			hash := hashBlock(data)
			s.next.run(hash, 1)
			old, _ := base.take(1)
			if old == hash {
				continue
			}
			mask, data := s.pages.changed(old, hash, data)
			s.Sent += int64(len(data))
			if s.Sent > s.limit {
				return fmt.Errorf("more than %d bytes have changed", s.limit)
			}
			if err := announce(); err != nil {
				return err
			}
			if err := send(s.out, at, mask, data); err != nil {
				return err
			}
		}
	}
	return nil
}

// extent returns the next range of blocks with data, from the block at on. all is the file's number of blocks, and is
// returned twice if only holes follow.
func (f *file) extent(at, all int64) (from, to int64) {
	data, err := unix.Seek(f.fd, at*snapshot.BlockSize, unix.SEEK_DATA)
	if errors.Is(err, unix.ENXIO) {
		return all, all
	} else if err != nil { // the file system does not say
		return at, all
	}
	from = min(max(at, data/snapshot.BlockSize), all)
	hole, err := unix.Seek(f.fd, data, unix.SEEK_HOLE)
	if err != nil {
		return from, all
	}
	return from, min(max(from+1, (hole+snapshot.BlockSize-1)/snapshot.BlockSize), all)
}

// read fills data, with zeros where the file has shrunk meanwhile.
func (f *file) read(data []byte, offset int64) error {
	for len(data) > 0 {
		n, err := unix.Pread(f.fd, data, offset)
		switch {
		case errors.Is(err, unix.EINTR):
		case err != nil:
			return err
		case n == 0:
			clear(data)
			return nil
		default:
			data, offset = data[n:], offset+int64(n)
		}
	}
	return nil
}
