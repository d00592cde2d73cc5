// Package delta is the form in which the command sends a tar archive to a node that has an earlier version of it, the
// base. It is only a transport: Decode writes exactly the bytes that Encode was given.
//
// The sender cuts the archive into chunks where its content says so (chunker.go), so an edit changes only the chunks
// around it, even within one large file. It gets the base's Index from the node, and then sends the chunks that the
// base lacks, and the positions of the others. Modification times travel beside the chunks (times.go), so a fresh
// checkout has the same chunks. Without a base, a delta is the compressed archive. The sender remembers nothing.
//
// A delta consists of magic, a Header as one line of JSON, and a zstd stream of operations. Each operation is a byte
// followed by its arguments: numbers are unsigned varints, and data follows its length.
//
// agent/node/uploadcache keeps the bases, and cmd/internal/upload decides when to send a delta.
package delta

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/cespare/xxhash/v2"
)

// magic begins a delta. No archive begins like that, compressed or not.
const magic = "\x00meshswarm delta 1\n"

// The operations.
const (
	opChunk   = 1 // data: a new chunk
	opPrivate = 2 // data: a chunk that the node must not keep
	opCopy    = 3 // first, count: chunks of the base
	opTimes   = 4 // data: the times of headers in the chunks that follow
	opEnd     = 5 // data: the archive's SHA-256
)

const (
	// MaxSize limits the archive that a delta expands to, in bytes.
	MaxSize int64 = 8 << 30
	// MaxChunks limits the chunks of a base.
	MaxChunks = 1 << 18
	// MaxIndex limits an encoded Index, in bytes.
	MaxIndex = MaxChunks * idSize

	idSize = 8
	// maxData limits the data of one operation, and the times that wait for their headers, in bytes.
	maxData = 64 << 10
	// window is zstd's, which the decoder holds in memory.
	window = 1 << 20
)

// ErrInvalid means that a delta is malformed, exceeds a limit, or does not result in the archive that was sent.
var ErrInvalid = errors.New("the upload is invalid")

// Key names what an upload is a version of.
type Key struct {
	// Stack is empty for a build outside of a stack.
	Stack string `json:"Stack"`
	// Name tells the uploads of a stack apart. Any text will do.
	Name string `json:"Name"`
}

// Header is the beginning of a delta.
type Header struct {
	Key
	// Base is the Version of the index that the delta refers to.
	Base uint64 `json:"Base,string"`
}

// Begins reports whether a stream is a delta. It consumes nothing.
func Begins(r *bufio.Reader) bool {
	start, _ := r.Peek(len(magic)) // the stream's reader gets the error again
	return string(start) == magic
}

// ReadHeader reads the header of a stream that Begins has recognized. It has to fit into the reader's buffer.
func ReadHeader(r *bufio.Reader) (Header, error) {
	var h Header
	if _, err := r.Discard(len(magic)); err != nil {
		return h, readError(err)
	}

	line, err := r.ReadSlice('\n')
	if err != nil {
		return h, readError(err)
	}
	if err := json.Unmarshal(line, &h); err != nil {
		return h, fmt.Errorf("%w: its header: %w", ErrInvalid, err)
	}
	return h, nil
}

func writeHeader(w io.Writer, h Header) error {
	line, err := json.Marshal(h)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(w, "%s%s\n", magic, line)
	return err
}

// ID identifies a chunk. It is no secure hash: if two chunks had the same, the archive's SHA-256 would show that.
func ID(chunk []byte) uint64 { return xxhash.Sum64(chunk) }

// Index lists the IDs of a base's chunks, in their order. It takes about a thousandth of the base's size.
type Index []uint64

// ParseIndex reads the result of Index.Bytes.
func ParseIndex(data []byte) (Index, error) {
	if len(data)%idSize != 0 || len(data) > MaxIndex {
		return nil, fmt.Errorf("an index cannot have %d bytes", len(data))
	}

	index := make(Index, len(data)/idSize)
	for i := range index {
		index[i] = binary.BigEndian.Uint64(data[i*idSize:])
	}
	return index, nil
}

// Bytes encodes the index.
func (x Index) Bytes() []byte {
	data := make([]byte, 0, len(x)*idSize)
	for _, id := range x {
		data = binary.BigEndian.AppendUint64(data, id)
	}
	return data
}

// Version identifies the index. It is 0 for an empty one.
func (x Index) Version() uint64 {
	if len(x) == 0 {
		return 0
	}
	return xxhash.Sum64(x.Bytes()) | 1
}
