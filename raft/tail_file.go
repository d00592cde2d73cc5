package raft

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/cespare/xxhash/v2"
	"github.com/hashicorp/go-msgpack/v2/codec"
	hraft "github.com/hashicorp/raft"

	"github.com/meshswarm/meshswarm/internal/durable"
)

// The tail's file has a fixed size and is overwritten in place, so a write needs no new blocks and syncs no metadata.
// Each record begins a page, so a write never touches a page with acknowledged entries.
//
// A record has a checksum, the size of its entries, the log's last index, and the sealed entries in msgpack. The
// checksum also covers the record's offset and the tail's generation, which raft.db has: a new generation empties the
// file without a write to it.
//
// After a record is synced, an empty record is written behind it, which reaches the disk later or is overwritten by the
// next. So an invalid record is damage if a valid one follows it, and otherwise a write that a crash has interrupted.
const (
	tailFile   = "raft.tail"
	tailPage   = 4 << 10
	recordHead = 8 + 4 + 8
	// tailSize is small, because even the slowest disk has to take a whole tail within stallLimit.
	tailSize = 32 * tailPage
	// padding fills the rest of a page, so that a page of zeros is damage.
	padding = 0xff
)

// createTail writes a file without records.
func createTail(path string) error {
	page := bytes.Repeat([]byte{padding}, tailPage)
	return durable.Write(path, func(w io.Writer) error {
		// The kernel would cache a single large write in large units, and might write a whole unit for each record.
		for range tailSize / tailPage {
			if _, err := w.Write(page); err != nil {
				return err
			}
		}
		return nil
	})
}

func wholePages(size int) int { return (size + tailPage - 1) / tailPage * tailPage }

// position is where a record belongs.
type position struct {
	generation uint64
	offset     int
}

func (p position) checksum(record []byte) uint64 {
	sum := xxhash.NewWithSeed(p.generation + uint64(p.offset))
	_, _ = sum.Write(record[8:])
	return sum.Sum64()
}

// encode returns the pages of a record.
func (p position) encode(last uint64, entries []*hraft.Log) ([]byte, error) {
	var body []byte
	if len(entries) > 0 {
		if err := codec.NewEncoderBytes(&body, &codec.MsgpackHandle{}).Encode(entries); err != nil {
			return nil, err
		}
	}
	size := recordHead + len(body)
	pages := bytes.Repeat([]byte{padding}, wholePages(size))
	binary.BigEndian.PutUint32(pages[8:], uint32(len(body)))
	binary.BigEndian.PutUint64(pages[12:], last)
	copy(pages[recordHead:], body)
	binary.BigEndian.PutUint64(pages, p.checksum(pages[:size]))
	return pages, nil
}

// decode reads the record at the beginning of data. Its size is 0 if there is no valid one.
func (p position) decode(data []byte) (last uint64, entries []*hraft.Log, size int) {
	length := recordHead + int64(binary.BigEndian.Uint32(data[8:]))
	if length > int64(len(data)) || binary.BigEndian.Uint64(data) != p.checksum(data[:length]) {
		return 0, nil, 0
	}
	if body := data[recordHead:length]; len(body) > 0 {
		if codec.NewDecoderBytes(body, &codec.MsgpackHandle{}).Decode(&entries) != nil {
			return 0, nil, 0
		}
	}
	return binary.BigEndian.Uint64(data[12:]), entries, wholePages(int(length))
}

// tailContent is what a tail's file has.
type tailContent struct {
	// entries are in order. After damage, some may be missing.
	entries []*hraft.Log
	// last is the log's last index, 0 if the file has no record.
	last uint64
}

var (
	// errTailEnd: the damage may have hidden the newest records.
	errTailEnd = errors.New("its end is unknown")
	// errTailRecord: entries are missing, but the log's end is known.
	errTailRecord = errors.New("a record is damaged")
)

// readTail reads the records of a generation. With an error it returns those that are intact.
func readTail(path string, generation uint64) (c tailContent, damage error) {
	data, err := os.ReadFile(path)
	if err == nil && len(data) != tailSize {
		err = fmt.Errorf("%s has %d bytes instead of %d", tailFile, len(data), tailSize)
	}
	if err != nil {
		return c, fmt.Errorf("%w: %w", err, errTailEnd)
	}
	end, isConfirmed := 0, false // of the last record with entries
	erased := make([]byte, tailPage)
	for at := 0; at < len(data); {
		last, entries, size := position{generation, at}.decode(data[at:])
		if size == 0 {
			at += tailPage
			continue
		}
		if at != end && damage == nil {
			damage = fmt.Errorf("%s, byte %d: %w", tailFile, end, errTailRecord)
		}
		c.entries, c.last = append(c.entries, entries...), last
		at += size
		isConfirmed = len(entries) == 0
		if !isConfirmed {
			end = at
		}
	}
	if !isConfirmed && bytes.HasPrefix(data[end:], erased) {
		damage = fmt.Errorf("%s is erased at byte %d: %w", tailFile, end, errTailEnd)
	}
	return c, damage
}
