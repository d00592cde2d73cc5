package copier

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"os"

	"github.com/cespare/xxhash/v2"

	"github.com/meshswarm/meshswarm/agent/snapshot"
)

// A base is baseMagic, a record for each path in the order of the stream, an empty path, and a checksum of all that.
// Numbers are varints, hashes have 8 bytes. A record is the path, the signature, the hash of the entry, the number of
// blocks and the size, and then for each block 0 and its hash, or for a run of holes their number. It is a cache: a
// node that cannot use it reads and sends everything.
const baseMagic = "meshswarm base 1\n"

// record is what a base has about a path, besides its blocks.
type record struct {
	path string
	// signature is a hash of the file's inode, size and times. It is 0 if the file might change without a new
	// signature.
	signature uint64
	entry     uint64
	blocks    int64
	size      int64 // without holes
}

// hashBlock never returns 0, which stands for a hole.
func hashBlock(data []byte) uint64 { return max(1, xxhash.Sum64(data)) }

// ValidBase reports whether a file is a whole base of this version.
func ValidBase(f *os.File) bool {
	info, err := f.Stat()
	if err != nil {
		return false
	}
	sum := xxhash.New()
	magic := make([]byte, len(baseMagic))
	want := make([]byte, 8)
	_, first := f.ReadAt(magic, 0)
	_, last := f.ReadAt(want, info.Size()-8)
	_, err = io.Copy(sum, io.NewSectionReader(f, 0, info.Size()-8))
	return errors.Join(first, last, err) == nil && string(magic) == baseMagic && string(sum.Sum(nil)) == string(want)
}

// baseWriter writes a base. Errors show at its end.
type baseWriter struct {
	w   *bufio.Writer
	sum *xxhash.Digest
}

func newBaseWriter(to io.Writer) *baseWriter {
	b := &baseWriter{sum: xxhash.New()}
	b.w = bufio.NewWriterSize(io.MultiWriter(to, b.sum), bufferSize)
	_, _ = b.w.WriteString(baseMagic)
	return b
}

func (b *baseWriter) number(n int64) {
	_, _ = b.w.Write(binary.AppendUvarint(b.w.AvailableBuffer(), uint64(n)))
}

func (b *baseWriter) hash(h uint64) {
	_, _ = b.w.Write(binary.BigEndian.AppendUint64(b.w.AvailableBuffer(), h))
}

func (b *baseWriter) record(r record) {
	b.number(int64(len(r.path)))
	_, _ = b.w.WriteString(r.path)
	b.hash(r.signature)
	b.hash(r.entry)
	b.number(r.blocks)
	b.number(r.size)
}

// run writes one block with its hash, or count holes.
func (b *baseWriter) run(hash uint64, count int64) {
	if hash == 0 {
		b.number(count)
		return
	}
	b.number(0)
	b.hash(hash)
}

func (b *baseWriter) end() error {
	b.number(0)
	_ = b.w.Flush() // the next one returns its error
	b.hash(b.sum.Sum64())
	return b.w.Flush()
}

// baseReader is at one record of a base. At the end, and after an error, its path is empty.
type baseReader struct {
	record
	r   *bufio.Reader
	err error
	// left counts the record's blocks that take has not returned, and holes the holes with which they begin.
	left, holes int64
}

// newBaseReader reads a base; nil is an empty one.
func newBaseReader(from io.Reader) *baseReader {
	b := &baseReader{}
	if from != nil {
		b.r = bufio.NewReaderSize(from, bufferSize)
		b.bytes(len(baseMagic))
		b.next()
	}
	return b
}

// bytes returns n bytes that are valid until the next read; zeros after an error.
func (b *baseReader) bytes(n int) []byte {
	data, err := b.r.Peek(n)
	if err != nil {
		b.err = err
		return make([]byte, 8)
	}
	_, _ = b.r.Discard(n)
	return data
}

func (b *baseReader) number() int64 {
	n, err := binary.ReadUvarint(b.r)
	if err != nil {
		b.err = err
	}
	return int64(n)
}

func (b *baseReader) hash() uint64 { return binary.BigEndian.Uint64(b.bytes(8)) }

func (b *baseReader) next() {
	for b.left > 0 && b.err == nil {
		b.take(b.left)
	}
	b.record = record{}
	if n := b.number(); n > 0 {
		path := string(b.bytes(int(n))) // in one expression, Go may convert it after the next reads
		b.record = record{path, b.hash(), b.hash(), b.number(), b.number()}
	}
	if b.err != nil {
		b.record = record{}
	}
	b.left, b.holes = b.blocks, 0
}

// take returns the hash of the record's next block, or 0 and the number of holes that come next, at most limit. After
// the last block there are only holes.
func (b *baseReader) take(limit int64) (hash uint64, count int64) {
	if b.left <= 0 {
		return 0, limit
	}
	if b.holes == 0 {
		b.holes = b.number()
		if b.holes == 0 {
			b.left--
			return b.hash(), 1
		}
	}
	count = min(limit, b.holes)
	b.holes -= count
	b.left -= count
	return 0, count
}

// before reports whether the record comes before a path; all come before "".
func (b *baseReader) before(path string) bool {
	return b.path != "" && (path == "" || snapshot.ComparePaths(b.path, path) < 0)
}

// skipBelow skips the records below a directory.
func (b *baseReader) skipBelow(dir string) {
	for snapshot.Below(b.path, dir) {
		b.next()
	}
}
