package imagestore

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"maps"
	"math"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// The format is https://docs.kernel.org/filesystems/erofs.html, of which gVisor reads a part: no compression or
// extended attributes. Regular files have whole blocks, because gVisor has to copy data beside an inode to map it.
const (
	blockSize        = 4096
	superBlockOffset = 1024
	superBlockMagic  = 0xe0f5e1e2
	inodeSize        = 64
	slotSize         = 32 // inodes are numbered by their place, in units of this size
	direntSize       = 12
	formatPlain      = 1     // extended inode, data in blocks
	formatInline     = 1 | 4 // extended inode, data behind it
	maxTarget        = 4095  // of a symlink
	maxInline        = blockSize - inodeSize
)

// inode is a file, directory, link or device of a root file system.
type inode struct {
	mode     uint16 // type and permissions, as in stat
	links    uint32
	uid, gid uint32
	mtime    uint64
	nsec     uint32
	rdev     uint32
	size     uint64
	block    uint32           // where the data begin; in a stack, the number of the piece
	layer    uint32           // the layer that holds the data, counted from 1
	target   string           // of a symlink
	children map[string]child // of a directory
	place    int64            // in the inodes' part of the file, in bytes; -1 before it has one
}

// child is an entry of a directory.
type child struct {
	*inode
	layer int // the last layer that contained it
}

func (i *inode) kind() uint16 { return i.mode & unix.S_IFMT }
func (i *inode) isDir() bool  { return i.kind() == unix.S_IFDIR }

// erofsWriter writes an EROFS file: first the data of files in the order in which they come, then directories, then
// inodes. So nothing but the tree is in memory. What later layers have replaced becomes a hole, and so do blocks of
// zeros.
type erofsWriter struct {
	f    *os.File
	room func(int64) error
	next int64 // the next free block
	buf  []byte
	// written counts the bytes since the last check of the disk's free space.
	written     int
	checkpoints []checkpoint
}

// newEROFS writes to f, which is empty. It calls room regularly with the size of the next write, and stops if that
// reports a lack of disk space.
func newEROFS(f *os.File, room func(int64) error) *erofsWriter {
	return &erofsWriter{f: f, room: room, next: 1, buf: make([]byte, 256<<10), written: roomEvery}
}

var zeros [blockSize]byte

// data copies size bytes from r to the next blocks, and returns the first one.
func (w *erofsWriter) data(r io.Reader, size uint64) (uint32, error) {
	if size == 0 {
		return 0, nil
	}
	first, count := w.next, int64((size+blockSize-1)/blockSize)
	if first+count > math.MaxUint32 {
		return 0, errors.New("the root file system is larger than 16 TiB")
	}
	for at, left := first*blockSize, size; left > 0; {
		b := w.buf[:min(uint64(len(w.buf)), left)]
		if _, err := io.ReadFull(r, b); err != nil {
			return 0, noEOF(err)
		}
		if err := w.write(b, at); err != nil {
			return 0, err
		}
		at, left = at+int64(len(b)), left-uint64(len(b))
	}
	w.next += count
	return uint32(first), nil
}

// write writes whole blocks, and the last part of a file, without blocks of zeros.
func (w *erofsWriter) write(b []byte, at int64) error {
	for start := 0; start < len(b); {
		end := start
		for end < len(b) && !isZero(b[end:min(end+blockSize, len(b))]) {
			end = min(end+blockSize, len(b))
		}
		if end > start {
			w.written += end - start
			if w.written >= roomEvery {
				if err := w.room(int64(len(b))); err != nil {
					return err
				}
				w.written = 0
			}
			if _, err := w.f.WriteAt(b[start:end], at+int64(start)); err != nil {
				return err
			}
		}
		start = end + blockSize // the next block has been zeros, or there is none
	}
	return nil
}

func isZero(b []byte) bool { return string(b) == string(zeros[:len(b)]) }

// dirent is an entry of a directory.
type dirent struct {
	name string
	to   *inode
}

// dirents returns the entries of a directory, in the order that EROFS demands.
func dirents(dir, parent *inode) []dirent {
	list := make([]dirent, 0, len(dir.children)+2)
	list = append(list, dirent{".", dir}, dirent{"..", parent})
	for name, child := range dir.children {
		list = append(list, dirent{name, child.inode})
	}
	slices.SortFunc(list, func(a, b dirent) int { return cmp.Compare(a.name, b.name) })
	return list
}

// direntBlock returns how many entries fit into one block, and how many bytes they have.
func direntBlock(list []dirent) (n, size int) {
	for _, e := range list {
		if size+direntSize+len(e.name) > blockSize {
			break
		}
		n, size = n+1, size+direntSize+len(e.name)
	}
	return n, size
}

func direntsSize(list []dirent) (size uint64) {
	for len(list) > 0 {
		n, used := direntBlock(list)
		list = list[n:]
		if len(list) > 0 {
			used = blockSize
		}
		size += uint64(used)
	}
	return size
}

// appendDirents appends the entries as they are stored.
func appendDirents(b []byte, list []dirent) []byte {
	for len(list) > 0 {
		start := len(b)
		n, _ := direntBlock(list)
		at := n * direntSize
		for _, e := range list[:n] {
			b = binary.LittleEndian.AppendUint64(b, uint64(e.to.place/slotSize))
			b = binary.LittleEndian.AppendUint16(b, uint16(at))
			b = append(b, direntType(e.to.kind()), 0)
			at += len(e.name)
		}
		for _, e := range list[:n] {
			b = append(b, e.name...)
		}
		list = list[n:]
		if len(list) > 0 {
			b = append(b, zeros[:start+blockSize-len(b)]...)
		}
	}
	return b
}

func direntType(kind uint16) byte {
	return map[uint16]byte{
		unix.S_IFREG: 1, unix.S_IFDIR: 2, unix.S_IFCHR: 3, unix.S_IFBLK: 4, unix.S_IFIFO: 5, unix.S_IFSOCK: 6,
		unix.S_IFLNK: 7,
	}[kind]
}

// walk calls visit for each inode once, and a directory before what is in it.
func walk(dir, parent *inode, visit func(i, parent *inode) error) error {
	if err := visit(dir, parent); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(dir.children)) {
		child := dir.children[name]
		if child.isDir() {
			if err := walk(child.inode, dir, visit); err != nil {
				return err
			}
		} else if err := visit(child.inode, dir); err != nil {
			return err
		}
	}
	return nil
}

// finish writes the directories, the inodes and the superblock of a tree. files lists every inode whose data were
// written, so that the blocks of those no longer in the tree can become holes.
func (w *erofsWriter) finish(root *inode, files []*inode) error {
	count, end := w.arrange(root)
	for _, i := range files {
		if i.place < 0 && i.size > 0 && !w.inCheckpoint(i.block) { // replaced or removed by a later layer
			_ = unix.Fallocate(int(w.f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE,
				int64(i.block)*blockSize, int64((i.size+blockSize-1)/blockSize)*blockSize) // else it only takes space
		}
	}
	// The inodes come after the blocks of long directories and links.
	if err := walk(root, root, func(i, parent *inode) (err error) {
		if !i.inline() && i.isDir() {
			i.block, err = w.data(bytes.NewReader(appendDirents(nil, dirents(i, parent))), i.size)
		} else if !i.inline() && i.kind() == unix.S_IFLNK && i.block == 0 {
			i.block, err = w.data(bytes.NewReader([]byte(i.target)), i.size)
		}
		return err
	}); err != nil {
		return err
	}
	start := w.next
	if start+end/blockSize+1 > math.MaxUint32 {
		return errors.New("the root file system is larger than 16 TiB")
	}
	if err := w.writeInodes(root, start*blockSize); err != nil {
		return err
	}
	w.next += (end + blockSize - 1) / blockSize
	if err := w.f.Truncate(w.next * blockSize); err != nil {
		return err
	}
	sb := make([]byte, 128)
	binary.LittleEndian.PutUint32(sb[0:], superBlockMagic)
	sb[12] = 12 // the block size, as a power of two
	binary.LittleEndian.PutUint64(sb[16:], uint64(count))
	binary.LittleEndian.PutUint32(sb[36:], uint32(w.next))
	binary.LittleEndian.PutUint32(sb[40:], uint32(start))
	_, err := w.f.WriteAt(sb, superBlockOffset)
	return err
}

// inline reports whether the data are stored directly after the inode.
func (i *inode) inline() bool {
	fits := i.size > 0 && i.size <= maxInline
	return fits && (i.isDir() || i.kind() == unix.S_IFLNK)
}

// arrange gives each inode its place. It returns their number, and where the last one ends.
func (w *erofsWriter) arrange(root *inode) (count int, end int64) {
	_ = walk(root, root, func(i, parent *inode) error {
		if i.place >= 0 { // another link to the same file
			i.links++
			return nil
		}
		count++
		i.links = 1
		switch i.kind() {
		case unix.S_IFDIR:
			i.links = 2
			for _, child := range i.children {
				if child.isDir() {
					i.links++
				}
			}
			i.size = direntsSize(dirents(i, parent))
		case unix.S_IFLNK:
			i.size = uint64(len(i.target))
		}
		size := int64(inodeSize)
		if i.inline() {
			size += int64(i.size)
		}
		if end%blockSize+size > blockSize {
			end += blockSize - end%blockSize
		}
		i.place = end
		end += (size + inodeSize - 1) / inodeSize * inodeSize
		return nil
	})
	return count, end
}

func (w *erofsWriter) writeInodes(root *inode, start int64) error {
	out := bufio.NewWriterSize(io.NewOffsetWriter(w.f, start), len(w.buf))
	at := int64(0)
	number := uint32(0)
	err := walk(root, root, func(i, parent *inode) error {
		if i.place < at { // another link to the same file
			return nil
		}
		for at < i.place {
			n, err := out.Write(zeros[:min(i.place-at, blockSize)])
			at += int64(n)
			if err != nil {
				return err
			}
		}
		number++
		b := i.append(make([]byte, 0, 2*inodeSize), number)
		if i.inline() && i.isDir() {
			b = appendDirents(b, dirents(i, parent))
		} else if i.inline() {
			b = append(b, i.target...)
		}
		at += int64(len(b))
		_, err := out.Write(b)
		return err
	})
	return errors.Join(err, out.Flush())
}

// append appends the inode as it is stored.
func (i *inode) append(b []byte, number uint32) []byte {
	format, place := uint16(formatPlain), i.block
	if i.inline() {
		format, place = formatInline, 0
	}
	if k := i.kind(); k == unix.S_IFCHR || k == unix.S_IFBLK {
		place = i.rdev
	}
	le := binary.LittleEndian
	b = le.AppendUint16(b, format)
	b = le.AppendUint16(b, 0) // no extended attributes
	b = le.AppendUint16(b, i.mode)
	b = le.AppendUint16(b, 0)
	b = le.AppendUint64(b, i.size)
	b = le.AppendUint32(b, place)
	b = le.AppendUint32(b, number)
	b = le.AppendUint32(b, i.uid)
	b = le.AppendUint32(b, i.gid)
	b = le.AppendUint64(b, i.mtime)
	b = le.AppendUint32(b, i.nsec)
	b = le.AppendUint32(b, i.links)
	return append(b, zeros[:16]...)
}

// noEOF turns io.EOF into io.ErrUnexpectedEOF, for data whose length is known.
func noEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}
