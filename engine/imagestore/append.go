package imagestore

import (
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/durable"
)

// A build needs a root file system for each step. So a new one begins as that of some of its lower layers: the other
// layers' data are appended, and only the directories and inodes are written again.

// resume gives a new tree as many of an image's lower layers as the store has a root file system or a checkpoint for,
// and returns their number. It takes a file that nothing uses, and copies one only if there is none.
func (s *Store) resume(t *tree, stems []string) (layers int, err error) {
	checkpointRoots := sync.OnceValue(s.checkpointRoots)
	for i, stem := range slices.Backward(stems) {
		root := filepath.Join(s.dir, rootsDir, filepath.Base(stem)+rootsSuffix)
		chain := chainOf(stem)
		ways := []func() error{
			func() error { return t.resumeAfter(s.takeRoot(root, t.out.f), root) },
			func() error { return s.recycleRoot(t, checkpointRoots()[chain], chain) },
			func() error { return t.resumeAfter(s.copyRoot(root, t.out.f), root) },
			func() error { return s.copyCheckpoint(t, checkpointRoots()[chain], chain) },
		}
		for _, way := range ways {
			if err := way(); !errors.Is(err, fs.ErrNotExist) {
				return i + 1, err
			}
		}
	}
	return 0, nil
}

// takeRoot moves a root file system to the path and the descriptor of the file to, if only unused build steps refer to
// it. Otherwise it returns fs.ErrNotExist.
func (s *Store) takeRoot(root string, to *os.File) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, e := range s.images {
		if e.root == root && (!e.hidden() || len(s.using[id]) > 0) {
			return fs.ErrNotExist
		}
	}
	if s.held[root] > 0 {
		return fs.ErrNotExist
	}
	from, err := os.OpenFile(root, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer from.Close()
	return moveRoot(from, to)
}

// moveRoot gives a root file system the path and the descriptor of another file.
func moveRoot(from, to *os.File) error {
	root := from.Name()
	if err := os.Rename(root, to.Name()); err != nil {
		return err
	}
	// Until this is on the disk, a crash could bring back the old name with the new content.
	if err := durable.SyncDir(filepath.Dir(root)); err != nil {
		return err
	}
	return unix.Dup3(int(from.Fd()), int(to.Fd()), unix.O_CLOEXEC)
}

func (s *Store) copyRoot(root string, to *os.File) error {
	op := s.begin()
	defer op.end()
	op.hold(root) // against takeRoot
	from, err := os.Open(root)
	if err != nil {
		return err
	}
	defer from.Close()
	info, err := from.Stat()
	if err != nil {
		return err
	}
	if err := s.room(info.Size()); err != nil {
		return err
	}
	_, err = io.Copy(to, from) // in the kernel, which shares the blocks where the file system can
	return err
}

var errDamagedRoot = errors.New("the root file system of a lower image is damaged: remove that image")

// resumeAfter restores the tree from its file, which was just moved or copied from root, to the state before the mount
// points were added and the file was finished. err is the result of that move or copy, and is returned unless it is
// nil.
func (t *tree) resumeAfter(err error, root string) error {
	if err != nil {
		return err
	}
	t.out.checkpoints = readCheckpoints(t.out.f, root)
	if err := t.readRoot(); err != nil {
		return err
	}
	return t.out.f.Truncate(t.out.next * blockSize)
}

// readRoot gives a new tree the files that its root file system has, without the mount points.
func (t *tree) readRoot() error {
	f, sb := t.out.f, make([]byte, 128)
	if _, err := f.ReadAt(sb, superBlockOffset); err != nil {
		return err
	}
	end := int64(binary.LittleEndian.Uint32(sb[36:]))
	start := int64(binary.LittleEndian.Uint32(sb[40:]))
	return t.readInodes(start, end)
}

// readInodes is readRoot for a file that ends with these blocks of inodes.
func (t *tree) readInodes(start, end int64) error {
	f := t.out.f
	if size, err := f.Seek(0, io.SeekEnd); err != nil || start >= end || end*blockSize != size {
		return errDamagedRoot
	}
	r := &inodeReader{tree: t, inodes: make([]byte, (end-start)*blockSize), seen: map[uint64]*inode{}}
	if _, err := f.ReadAt(r.inodes, start*blockSize); err != nil {
		return err
	}
	root, err := r.read(0)
	if err != nil {
		return err
	}
	t.root, t.out.next = root, start
	return nil
}

// inodeReader reads what erofsWriter.finish has written.
type inodeReader struct {
	*tree
	inodes []byte
	seen   map[uint64]*inode // by their numbers
}

func (r *inodeReader) read(number uint64) (*inode, error) {
	if i := r.seen[number]; i != nil && !i.isDir() {
		return i, nil
	} else if i != nil || number > uint64(len(r.inodes)-inodeSize)/slotSize {
		return nil, errDamagedRoot
	}
	b, le := r.inodes[number*slotSize:], binary.LittleEndian
	i := &inode{
		mode: le.Uint16(b[4:]), size: le.Uint64(b[8:]), uid: le.Uint32(b[24:]), gid: le.Uint32(b[28:]),
		mtime: le.Uint64(b[32:]), nsec: le.Uint32(b[40:]), place: -1,
	}
	r.seen[number] = i
	at := le.Uint32(b[16:])
	switch i.kind() {
	case unix.S_IFREG:
		i.block = at
		r.size += i.size
		r.files = append(r.files, i)
	case unix.S_IFCHR, unix.S_IFBLK:
		i.rdev = at
	case unix.S_IFLNK, unix.S_IFDIR:
		data := b[inodeSize:]
		if !i.inline() && i.size <= uint64(r.memory) {
			data = make([]byte, i.size)
			if _, err := r.out.f.ReadAt(data, int64(at)*blockSize); err != nil {
				return nil, err
			}
		}
		if i.size > uint64(len(data)) {
			return nil, errDamagedRoot
		}
		if i.isDir() {
			return i, r.readDir(i, data[:i.size])
		}
		i.target = string(data[:i.size])
	}
	return i, nil
}

func (r *inodeReader) readDir(dir *inode, data []byte) error {
	dir.children = map[string]child{}
	r.memory -= dirCost
	for b := range slices.Chunk(data, blockSize) {
		if len(b) < direntSize {
			return errDamagedRoot
		}
		end := len(b)
		for b[end-1] == 0 && end > direntSize { // a full block is filled up
			end--
		}
		le := binary.LittleEndian
		for at := min(int(le.Uint16(b[8:])), end) - direntSize; at >= 0; at -= direntSize { // names follow the entries
			start := int(le.Uint16(b[at+8:]))
			if start >= end {
				return errDamagedRoot
			}
			name := string(b[start:end])
			end = start
			if name == "." || name == ".." {
				continue
			}
			i, err := r.read(le.Uint64(b[at:]))
			if err == nil {
				err = r.memory.spend(len(name) + len(i.target))
			}
			if err != nil {
				return err
			}
			if i.mtime != 0 || i.nsec != mountPointTime {
				dir.children[name] = child{inode: i}
			}
		}
	}
	return nil
}
