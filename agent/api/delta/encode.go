package delta

import (
	"crypto/sha256"
	"encoding/binary"
	"io"

	"github.com/klauspost/compress/zstd"
)

const (
	// maxRun is after how many unchanged chunks the node is told of them, so that it works while the sender reads on.
	maxRun = 1024
	// maxHeldTimes is how many bytes of times the sender collects at most before it sends them.
	maxHeldTimes = maxData / 4
)

// Archive is what a delta carries.
type Archive struct {
	// Write writes the archive.
	Write func(io.Writer) error
	// Private is the number of bytes at the archive's start that the node must not keep.
	Private int64
}

// Encode writes an archive as a delta to a base, whose index may be empty. It reads the archive once, and holds only
// one chunk of it. The errors of w and of a.Write are returned as they are.
func Encode(w io.Writer, key Key, a Archive, base Index) error {
	if err := writeHeader(w, Header{Key: key, Base: base.Version()}); err != nil {
		return err
	}
	out, err := zstd.NewWriter(w, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
		zstd.WithWindowSize(window), zstd.WithEncoderCRC(false))
	if err != nil {
		return err
	}

	e := &encoder{out: out, base: base, positions: make(map[uint64]int, len(base)), private: a.Private}
	for i, id := range base {
		e.positions[id] = i
	}

	sum := sha256.New()
	if err := a.Write(io.MultiWriter(sum, e)); err != nil {
		return err
	}

	e.cut(e.block)
	e.endChunk()
	e.endRun()
	e.send(opEnd, sum.Sum(nil))
	if e.err != nil {
		return e.err
	}
	return out.Close()
}

// encoder turns the bytes of an archive into operations.
type encoder struct {
	out *zstd.Encoder
	// err is the first error of out. Nothing is written after it.
	err error

	base      Index
	positions map[uint64]int // in base, by ID
	// private counts down the bytes that the node must not keep.
	private int64

	// block and chunk are still incomplete.
	block, chunk []byte
	times        times
	chunker      chunker
	// The base's chunks from runStart to before runEnd come next in the archive, and are not sent yet.
	runStart, runEnd int
}

// Write implements io.Writer.
func (e *encoder) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0 && e.err == nil; {
		n := min(len(rest), blockSize-len(e.block))
		e.block = append(e.block, rest[:n]...)
		rest = rest[n:]

		if len(e.block) == blockSize {
			e.times.take(e.block)
			e.cut(e.block)
			e.block = e.block[:0]
		}
	}
	return len(p), e.err
}

// cut adds data to the chunks.
func (e *encoder) cut(data []byte) {
	for len(data) > 0 {
		n, ends := e.chunker.next(data)
		e.chunk = append(e.chunk, data[:n]...)
		data = data[n:]
		if ends {
			e.endChunk()
		}
	}
}

// endChunk sends the current chunk, or adds it to the run if the base has it.
func (e *encoder) endChunk() {
	chunk := e.chunk
	if len(chunk) == 0 {
		return
	}
	e.chunk = e.chunk[:0]

	id := ID(chunk)
	position, isInBase := e.positions[id]
	switch {
	case e.private > 0:
		e.private -= int64(len(chunk))
		e.endRun()
		e.send(opPrivate, chunk)
	case !isInBase:
		e.endRun()
		e.send(opChunk, chunk)
	case e.runEnd < len(e.base) && e.base[e.runEnd] == id:
		e.runEnd++
	default:
		e.endRun()
		e.runStart = position
		e.runEnd = position + 1
	}

	isDue := e.runEnd-e.runStart >= maxRun || len(e.times.records) >= maxHeldTimes
	if isDue {
		e.endRun()
		e.flush()
	}
}

// endRun sends the times so far, and the run of unchanged chunks.
func (e *encoder) endRun() {
	if len(e.times.records) > 0 {
		e.send(opTimes, e.times.records)
		e.times.records = e.times.records[:0]
	}

	if e.runEnd > e.runStart {
		op := binary.AppendUvarint([]byte{opCopy}, uint64(e.runStart))
		e.write(binary.AppendUvarint(op, uint64(e.runEnd-e.runStart)))
		e.runStart = e.runEnd
	}
}

// send sends an operation with data.
func (e *encoder) send(op byte, data []byte) {
	e.write(binary.AppendUvarint([]byte{op}, uint64(len(data))))
	e.write(data)
}

func (e *encoder) write(p []byte) {
	if e.err == nil {
		_, e.err = e.out.Write(p)
	}
}

func (e *encoder) flush() {
	if e.err == nil {
		e.err = e.out.Flush()
	}
}
