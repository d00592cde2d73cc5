package snapshot

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"math/bits"
	"time"
)

// Version is the version of all formats of this package.
const Version = 1

// ErrVersion is wrapped by errors about data in a format that this binary does not know.
var ErrVersion = errors.New("written by a newer version of meshswarm")

const streamMagic = "MSVS"

// Records are a tag, the length of the body, and the body. These are the tags.
const (
	tagEntry = 'E'
	tagBlock = 'B'
	tagPatch = 'P'
	tagHole  = 'H'
	tagHash  = 'R'
	tagEnd   = 'Z'

	maxRecord = 4 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// recordWriter writes records, and ends them with a checksum.
type recordWriter struct {
	w     *bufio.Writer
	magic string
	begun bool
	sum   uint32
	head  []byte
}

func (w *recordWriter) record(tag byte, body, more []byte) error {
	w.head = w.head[:0]
	if !w.begun {
		w.begun = true
		w.sum = 0
		w.head = append(append(w.head, w.magic...), Version)
	}
	w.head = binary.AppendUvarint(append(w.head, tag), uint64(len(body)+len(more)))
	for _, part := range [][]byte{w.head, body, more} {
		w.sum = crc32.Update(w.sum, castagnoli, part)
		if _, err := w.w.Write(part); err != nil {
			return err
		}
	}
	return nil
}

func (w *recordWriter) end() error {
	if err := w.record(tagEnd, nil, nil); err != nil {
		return err
	}
	w.begun = false
	if _, err := w.w.Write(binary.BigEndian.AppendUint32(nil, w.sum)); err != nil {
		return err
	}
	return w.w.Flush()
}

// recordReader reads what a recordWriter wrote, and nothing beyond the checksum.
type recordReader struct {
	r     *bufio.Reader
	magic string
	begun bool
	sum   uint32
	buf   []byte
}

func (r *recordReader) read(n int) ([]byte, error) {
	if n > cap(r.buf) {
		r.buf = make([]byte, n)
	}
	_, err := io.ReadFull(r.r, r.buf[:n])
	r.sum = crc32.Update(r.sum, castagnoli, r.buf[:n])
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return r.buf[:n], err
}

func (r *recordReader) begin() error {
	r.begun = true
	head, err := r.read(len(r.magic) + 1)
	switch {
	case err != nil:
		return err
	case string(head[:len(r.magic)]) != r.magic:
		return damaged("it does not begin with %s", r.magic)
	case head[len(r.magic)] != Version:
		return fmt.Errorf("format %d: %w", head[len(r.magic)], ErrVersion)
	}
	return nil
}

// next returns a record, whose body is valid until the next call. At tagEnd the checksum has been verified.
func (r *recordReader) next() (tag byte, body []byte, err error) {
	if !r.begun {
		if err := r.begin(); err != nil {
			return 0, nil, err
		}
	}
	head, err := r.r.Peek(6) // the shortest rest is the end with its checksum
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		return 0, nil, err
	}
	tag = head[0]
	length, n := binary.Uvarint(head[1:])
	if n <= 0 || length > maxRecord {
		return 0, nil, damaged("a record is too long")
	}
	if body, err = r.read(1 + n + int(length)); err != nil {
		return 0, nil, err
	}
	if tag != tagEnd {
		return tag, body[1+n:], nil
	}
	want := r.sum
	if body, err = r.read(4); err == nil && binary.BigEndian.Uint32(body) != want {
		err = damaged("wrong checksum")
	}
	return tag, nil, err
}

// fields takes a record's body apart. After a field that is missing or too large, bad is set.
type fields struct {
	rest []byte
	bad  bool
}

func (f *fields) number(limit uint64) uint64 {
	v, n := binary.Uvarint(f.rest)
	if n <= 0 || v > limit {
		f.bad = true
		return 0
	}
	f.rest = f.rest[n:]
	return v
}

func (f *fields) uint32() uint32 { return uint32(f.number(math.MaxUint32)) }
func (f *fields) size() int64    { return int64(f.number(maxSize)) }

func (f *fields) bytes(n int) []byte {
	if n > len(f.rest) {
		f.bad = true
		return make([]byte, n)
	}
	b := f.rest[:n]
	f.rest = f.rest[n:]
	return b
}

func (f *fields) text() string { return string(f.bytes(int(f.number(uint64(len(f.rest)))))) }

func (f *fields) done() error {
	if f.bad || len(f.rest) > 0 {
		return damaged("a record is malformed")
	}
	return nil
}

func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

func appendText(b []byte, s string) []byte { return append(appendNumbers(b, uint64(len(s))), s...) }

// AppendEntry appends the encoding of an entry to b. ParseEntry reads it.
func AppendEntry(b []byte, e *Entry) []byte {
	var sparse uint64
	if e.Sparse {
		sparse = 1
	}
	b = appendText(appendText(b, e.Path), e.Link)
	b = appendNumbers(b, uint64(e.Type), uint64(e.Mode), uint64(e.UID), uint64(e.GID), uint64(e.ModTime.Unix()),
		uint64(e.ModTime.Nanosecond()), uint64(e.Size), uint64(e.Major), uint64(e.Minor), sparse)
	for _, x := range e.Xattrs {
		b = appendText(appendText(b, x.Name), x.Value)
	}
	return b
}

// ParseEntry decodes all of b as one entry, and checks it. Its time is in UTC.
func ParseEntry(b []byte) (*Entry, error) {
	f := fields{rest: b}
	e := &Entry{Path: f.text(), Link: f.text(), Type: Type(f.number(math.MaxUint8)), Mode: f.uint32(),
		UID: f.uint32(), GID: f.uint32(),
		ModTime: time.Unix(int64(f.number(math.MaxUint64)), int64(f.number(1e9-1))).UTC(),
		Size:    f.size(), Major: f.uint32(), Minor: f.uint32(), Sparse: f.number(1) == 1}
	for len(f.rest) > 0 && !f.bad {
		x := Xattr{f.text(), f.text()}
		e.Xattrs, f.bad = append(e.Xattrs, x), f.bad || x.Name == ""
	}
	if err := f.done(); err != nil {
		return nil, err
	}
	return e, e.Check()
}

// Encoder is a Sink that writes passes as bytes, uncompressed. It buffers, and End flushes.
type Encoder struct {
	out  recordWriter
	body []byte
}

// NewEncoder returns an Encoder that writes to w.
func NewEncoder(w io.Writer) *Encoder {
	return &Encoder{out: recordWriter{w: bufio.NewWriterSize(w, 4*BlockSize), magic: streamMagic}}
}

// Entry implements Sink.
func (c *Encoder) Entry(e *Entry) error {
	c.body = AppendEntry(c.body[:0], e)
	return c.out.record(tagEntry, c.body, nil)
}

// Block implements Sink.
func (c *Encoder) Block(index int64, data []byte) error {
	c.body = appendNumbers(c.body[:0], uint64(index))
	return c.out.record(tagBlock, c.body, data)
}

// Patch implements Patcher.
func (c *Encoder) Patch(index int64, mask byte, pages []byte) error {
	c.body = appendNumbers(c.body[:0], uint64(index), uint64(mask))
	return c.out.record(tagPatch, c.body, pages)
}

// Hole implements Sink.
func (c *Encoder) Hole(index, count int64) error {
	c.body = appendNumbers(c.body[:0], uint64(index), uint64(count))
	return c.out.record(tagHole, c.body, nil)
}

// End implements Sink.
func (c *Encoder) End() error { return c.out.end() }

// Decode reads one pass from r into sink, and nothing beyond it. It checks each entry, the indexes and lengths of
// blocks, and the pass's checksum before it calls End; it does not check the order of entries. It returns io.EOF if r
// ends before a pass begins, and io.ErrUnexpectedEOF if r ends inside one.
func Decode(r *bufio.Reader, sink Sink) error {
	if _, err := r.Peek(1); err != nil {
		return err
	}
	in := recordReader{r: r, magic: streamMagic}
	var at cursor
	for {
		tag, body, err := in.next()
		if err != nil {
			return err
		}
		if tag == tagEnd {
			return sink.End()
		}
		if err := decodeRecord(tag, fields{rest: body}, &at, sink); err != nil {
			return err
		}
	}
}

func decodeRecord(tag byte, f fields, at *cursor, sink Sink) error {
	switch tag {
	case tagEntry:
		e, err := ParseEntry(f.rest)
		if err != nil {
			return err
		}
		*at = cursor{entry: *e}
		return sink.Entry(e)
	case tagBlock:
		index := f.size()
		data := f.bytes(len(f.rest))
		if err := cmp.Or(f.done(), at.block(index, len(data))); err != nil {
			return err
		}
		return sink.Block(index, data)
	case tagPatch:
		index, mask := f.size(), byte(f.number(math.MaxUint8))
		pages := f.bytes(bits.OnesCount8(mask) * PageSize)
		if err := cmp.Or(f.done(), at.block(index, BlockSize)); err != nil {
			return err
		}
		if p, ok := sink.(Patcher); ok {
			return p.Patch(index, mask, pages)
		}
		return damaged("%.200q has only a part of block %d", at.entry.Path, index)
	case tagHole:
		index, count := f.size(), f.size()
		if err := cmp.Or(f.done(), at.span(index, count)); err != nil {
			return err
		}
		return sink.Hole(index, count)
	}
	return damaged("a record has the unknown tag %q", tag)
}
