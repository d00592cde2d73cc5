package logstore

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"hash/crc32"
	"io"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/meshswarm/meshswarm/agent/logs"
)

const (
	// zstd leaves frames with these numbers to applications. Another format needs other numbers.
	headerMagic = 0x184D2A5A
	indexMagic  = 0x184D2A5B
	// maxOrigin limits the JSON in a header.
	maxOrigin = 4 << 10
	// frameText is the text after which a frame ends, and maxFrame the most that it can have then.
	frameText = 128 << 10
	maxFrame  = frameText + linePrefix + logs.MaxText + 1

	// A line is its time in this layout, a space, its stream's letter, a space and its text.
	timeLayout = "2006-01-02T15:04:05.000000000Z"
	linePrefix = len(timeLayout) + 3
)

var errDamaged = errors.New("damaged file")

// The coders are created at their first use, and the encoder serves one frame at a time: it takes a megabyte.
var (
	encoder = sync.OnceValue(func() *zstd.Encoder {
		e, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
			zstd.WithWindowSize(frameText), zstd.WithLowerEncoderMem(true))
		return e
	})
	decoder = sync.OnceValue(func() *zstd.Decoder {
		d, _ := zstd.NewReader(nil, zstd.WithDecoderMaxMemory(uint64(maxFrame)), zstd.WithDecoderConcurrency(4))
		return d
	})
)

// segment is one file of a series. Store.mu guards extent and busy.
type segment struct {
	series *series
	name   string
	// start is where the frames begin.
	start int64
	extent
	// busy is set while the file is written. It is not deleted then.
	busy bool
}

// extent is what a segment's header says about its lines. Times are in nanoseconds since 1970.
type extent struct {
	// Size is the length of the file. Bytes beyond it are from a write that has not finished.
	Size        int64
	First, Last int64
	// Same and Lines complete the series' position after the last line.
	Same, Lines uint64
	// Number grows from one segment of a series to the next.
	Number uint32
	// Protected is set if the segment holds the last lines before a first crash (Store.Protect).
	Protected bool
}

func (e extent) position() logs.Position {
	return logs.Position{Time: time.Unix(0, e.Last), Same: e.Same, Lines: e.Lines}
}

// origin is the part of a header that never changes.
type origin struct {
	Series string      `json:"Series"`
	Source logs.Source `json:"Source"`
}

// fixedHeader begins a file, and is followed by the origin. It lies in one sector, so a disk writes all or none of it.
type fixedHeader struct {
	Magic, Length uint32
	Extent        extent
	Sum           uint32
}

var fixedSize = binary.Size(fixedHeader{})

func (e extent) sum() uint32 {
	data, _ := binary.Append(nil, binary.LittleEndian, e) // it has a fixed size
	return crc32.ChecksumIEEE(data)
}

// encodeFixed returns the beginning of a file whose frames begin at start.
func encodeFixed(e extent, start int64) []byte {
	data, _ := binary.Append(nil, binary.LittleEndian, fixedHeader{headerMagic, uint32(start - 8), e, e.sum()})
	return data
}

// readHeader returns a file's header, and where its frames begin.
func readHeader(r io.Reader) (e extent, o origin, start int64, err error) {
	var h fixedHeader
	if err := binary.Read(r, binary.LittleEndian, &h); err != nil {
		return e, o, 0, damagedIfShort(err)
	}
	start = int64(h.Length) + 8
	length := start - int64(fixedSize)
	intact := h.Magic == headerMagic && h.Sum == h.Extent.sum()
	plausible := length > 0 && length <= maxOrigin && h.Extent.Size > start
	if !intact || !plausible {
		return e, o, 0, errDamaged
	}
	text := make([]byte, length)
	if _, err := io.ReadFull(r, text); err != nil {
		return e, o, 0, damagedIfShort(err)
	}
	if err := json.Unmarshal(text, &o); err != nil {
		return e, o, 0, errDamaged
	}
	return h.Extent, o, start, nil
}

func damagedIfShort(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errDamaged
	}
	return err
}

// index describes the frame of lines that follows it.
type index struct {
	first, last int64
	size        uint32
	hasGap      bool
}

const indexSize = 8 + 8 + 8 + 4 + 1

func (x index) put(to []byte) {
	le := binary.LittleEndian
	le.PutUint32(to, indexMagic)
	le.PutUint32(to[4:], indexSize-8)
	le.PutUint64(to[8:], uint64(x.first))
	le.PutUint64(to[16:], uint64(x.last))
	le.PutUint32(to[24:], x.size)
	to[28] = 0
	if x.hasGap {
		to[28] = 1
	}
}

// readIndex reads the index at an offset.
func readIndex(f io.ReaderAt, at int64) (index, error) {
	var data [indexSize]byte
	if _, err := f.ReadAt(data[:], at); err != nil {
		return index{}, damagedIfShort(err)
	}
	le := binary.LittleEndian
	x := index{int64(le.Uint64(data[8:])), int64(le.Uint64(data[16:])), le.Uint32(data[24:]), data[28] == 1}
	if le.Uint32(data[:]) != indexMagic || int(x.size) > 2*maxFrame {
		return x, errDamaged
	}
	return x, nil
}

// clock converts the times of consecutive lines. Most share their second with the line before, so it remembers that.
type clock struct {
	second int64
	text   []byte // up to the dot
}

const secondLength = len("2006-01-02T15:04:05.")

func (c *clock) appendLine(to []byte, l logs.Line) []byte {
	if l.Time.Unix() != c.second || c.text == nil {
		c.second, c.text = l.Time.Unix(), l.Time.UTC().AppendFormat(c.text[:0], timeLayout)[:secondLength]
	}
	to = append(append(to, c.text...), "000000000"...)
	for i, n := len(to)-1, l.Time.Nanosecond(); n > 0; i, n = i-1, n/10 {
		to[i] = '0' + byte(n%10)
	}
	to = append(to, 'Z', ' ', l.Letter(), ' ')
	text := l.Text[:min(len(l.Text), logs.MaxText)]
	if bytes.IndexByte(text, '\n') >= 0 {
		text = bytes.ReplaceAll(text, []byte("\n"), []byte(" "))
	}
	return append(append(to, text...), '\n')
}

// parseLine is the reverse of appendLine, for a line without its newline.
func (c *clock) parseLine(data []byte) (l logs.Line, err error) {
	if len(data) < linePrefix {
		return l, errDamaged
	}
	if !bytes.Equal(data[:secondLength], c.text) {
		t, err := time.Parse(timeLayout, string(data[:len(timeLayout)]))
		if err != nil {
			return l, errDamaged
		}
		c.second, c.text = t.Unix(), append(c.text[:0], data[:secondLength]...)
	}
	nanos := int64(0)
	for _, digit := range data[secondLength : len(timeLayout)-1] {
		nanos = nanos*10 + int64(digit-'0')
	}
	l.Time, l.Text = time.Unix(c.second, nanos), data[linePrefix:]
	l.SetLetter(data[linePrefix-2])
	return l, nil
}
