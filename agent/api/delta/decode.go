package delta

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"

	"github.com/klauspost/compress/zstd"
)

const (
	// heldBack is how many bytes at an archive's end are written only once it is verified. They include tar's end
	// marker, without which no reader takes the archive for complete.
	heldBack = 4 * blockSize
	// writeSize is how many bytes are written at a time, at least.
	writeSize = 64 << 10
)

// Store has the base of a delta, and receives the chunks that make the next one.
type Store interface {
	// Len returns the number of the base's chunks.
	Len() int
	// Chunk returns one of them.
	Chunk(i int) ([]byte, error)
	// Keep receives each chunk of the archive that is not private, in order. The slice is reused afterwards.
	Keep(chunk []byte)
	// Verified is called when the whole archive has arrived, before its end is written.
	Verified()
}

// Decode reads the rest of a delta after its header, and writes the archive, of at most maxSize bytes. If it fails, it
// has not written the archive's end.
func Decode(w io.Writer, r io.Reader, store Store, maxSize int64) error {
	plain, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(window))
	if err != nil {
		return err
	}
	defer plain.Close()

	d := &decoder{in: bufio.NewReader(plain), out: w, store: store, left: maxSize, sum: sha256.New()}
	for {
		op, err := d.in.ReadByte()
		if err != nil {
			return readError(err)
		}

		switch op {
		case opChunk, opPrivate:
			err = d.addNew(op)
		case opCopy:
			err = d.addRun()
		case opTimes:
			err = d.addTimes()
		case opEnd:
			return d.end()
		default:
			err = fmt.Errorf("%w: it has the unknown operation %d", ErrInvalid, op)
		}
		if err != nil {
			return err
		}
	}
}

// readError never returns io.EOF, which a reader of the archive would take for its end.
func readError(err error) error {
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return fmt.Errorf("read the upload: %w", err)
}

// decoder carries out operations.
type decoder struct {
	in    *bufio.Reader
	out   io.Writer
	store Store
	// left is by how many bytes the archive may still grow.
	left  int64
	sum   hash.Hash
	times times

	// data is the buffer of readData.
	data [maxData]byte
	// pending is not written yet. It begins with a block, and its first restored bytes have their times again.
	pending  []byte
	restored int
}

// readData reads the data of an operation, which is never empty.
func (d *decoder) readData() ([]byte, error) {
	size, err := binary.ReadUvarint(d.in)
	if err != nil {
		return nil, readError(err)
	}
	if size == 0 || size > maxData {
		return nil, fmt.Errorf("%w: it has an operation of %d bytes", ErrInvalid, size)
	}

	if _, err := io.ReadFull(d.in, d.data[:size]); err != nil {
		return nil, readError(err)
	}
	return d.data[:size], nil
}

func (d *decoder) addNew(op byte) error {
	chunk, err := d.readData()
	if err != nil {
		return err
	}

	if op != opPrivate {
		d.store.Keep(chunk)
	}
	return d.add(chunk)
}

func (d *decoder) addRun() error {
	first, err := binary.ReadUvarint(d.in)
	if err != nil {
		return readError(err)
	}
	count, err := binary.ReadUvarint(d.in)
	if err != nil {
		return readError(err)
	}
	chunks := uint64(d.store.Len())
	if count == 0 || first >= chunks || count > chunks-first {
		return fmt.Errorf("%w: it refers to chunks that its base lacks", ErrInvalid)
	}

	for i := range count {
		chunk, err := d.store.Chunk(int(first + i))
		if err != nil {
			return err
		}
		d.store.Keep(chunk)
		if err := d.add(chunk); err != nil {
			return err
		}
	}
	return nil
}

func (d *decoder) addTimes() error {
	records, err := d.readData()
	if err != nil {
		return err
	}
	if len(d.times.records)+len(records) > maxData {
		return fmt.Errorf("%w: it has more times than headers", ErrInvalid)
	}

	d.times.records = append(d.times.records, records...)
	return nil
}

// add appends a chunk to the archive. A short one counts as minChunk, so that the limit also bounds the work.
func (d *decoder) add(chunk []byte) error {
	d.left -= int64(max(len(chunk), minChunk))
	if d.left < 0 {
		return fmt.Errorf("%w: it is too large", ErrInvalid)
	}

	d.pending = append(d.pending, chunk...)
	for ; d.restored+blockSize <= len(d.pending); d.restored += blockSize {
		if err := d.times.restore(d.pending[d.restored : d.restored+blockSize]); err != nil {
			return err
		}
	}

	ready := d.restored - heldBack
	if ready < writeSize {
		return nil
	}
	d.sum.Write(d.pending[:ready])
	_, err := d.out.Write(d.pending[:ready])
	d.pending = append(d.pending[:0], d.pending[ready:]...)
	d.restored = heldBack
	return err
}

// end verifies the archive, and writes the rest of it.
func (d *decoder) end() error {
	want, err := d.readData()
	if err != nil {
		return err
	}
	d.sum.Write(d.pending)
	if !bytes.Equal(d.sum.Sum(nil), want) {
		return fmt.Errorf("%w: its digest is wrong", ErrInvalid)
	}

	// An HTTP server notices that its client has gone only once the body is read to its end.
	if _, err := d.in.ReadByte(); err == nil {
		return fmt.Errorf("%w: it goes on after its end", ErrInvalid)
	} else if !errors.Is(err, io.EOF) {
		return readError(err)
	}

	d.store.Verified()
	_, err = d.out.Write(d.pending)
	return err
}
