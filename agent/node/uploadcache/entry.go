package uploadcache

import (
	"bufio"
	"encoding/binary"
	"errors"
	"hash"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"

	"github.com/meshswarm/meshswarm/agent/api/delta"
	"github.com/meshswarm/meshswarm/secrets"
)

// An entry's file has its sealed chunks, a sealed table, and the table's length. The table has the CRC-32 of all that
// precedes it, and a row for each chunk: its ID, and where it ends in the file. The file's name is part of each seal.
const (
	numberSize = 4
	rowSize    = 8 + numberSize
	// maxTable leaves room for the checksum and the seal.
	maxTable = delta.MaxChunks*rowSize + 1024
)

var errDamaged = errors.New("it is damaged")

// entry is a file that is open for reading.
type entry struct {
	file *os.File
	name string
	seal *secrets.Sealer

	checksum uint32
	index    delta.Index
	// bounds has where each chunk starts, and where the last one ends.
	bounds []uint32
}

// openEntry opens a file, and reads its table.
func openEntry(path string, seal *secrets.Sealer) (*entry, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}

	e := &entry{file: file, name: filepath.Base(path), seal: seal, bounds: []uint32{0}}
	if err := e.readTable(); err != nil {
		e.close()
		return nil, err
	}
	return e, nil
}

func (e *entry) readTable() error {
	end, err := e.file.Seek(-numberSize, io.SeekEnd)
	if err != nil {
		return errDamaged
	}
	var size uint32
	if err := binary.Read(e.file, binary.BigEndian, &size); err != nil {
		return err
	}
	if size > maxTable || int64(size) > end {
		return errDamaged
	}

	table, err := e.unseal(end-int64(size), size, tablePlace(e.name))
	if err != nil {
		return err
	}

	e.checksum = binary.BigEndian.Uint32(table)
	for rows := table[numberSize:]; len(rows) >= rowSize; rows = rows[rowSize:] {
		e.index = append(e.index, binary.BigEndian.Uint64(rows))
		e.bounds = append(e.bounds, binary.BigEndian.Uint32(rows[rowSize-numberSize:]))
	}
	return nil
}

// verify reads all chunks, which takes much less than unsealing them.
func (e *entry) verify() error {
	sum := crc32.NewIEEE()
	if _, err := io.Copy(sum, io.NewSectionReader(e.file, 0, int64(e.bounds[len(e.index)]))); err != nil {
		return err
	}
	if sum.Sum32() != e.checksum {
		return errDamaged
	}
	return nil
}

func (e *entry) chunk(i int) ([]byte, error) {
	return e.unseal(int64(e.bounds[i]), e.bounds[i+1]-e.bounds[i], chunkPlace(e.name))
}

func (e *entry) unseal(offset int64, size uint32, place []byte) ([]byte, error) {
	sealed := make([]byte, size)
	if n, _ := e.file.ReadAt(sealed, offset); n < len(sealed) {
		return nil, errDamaged
	}
	return e.seal.Open(place, sealed)
}

func (e *entry) close() { _ = e.file.Close() } // it was only read

func tablePlace(name string) []byte { return []byte("upload table " + name) }
func chunkPlace(name string) []byte { return []byte("upload chunk " + name) }

// draft is an entry that is being written.
type draft struct {
	file *os.File
	name string // of the entry
	seal *secrets.Sealer
	// out keeps its first error for commit.
	out *bufio.Writer

	checksum hash.Hash32
	rows     []byte
	size     int64
}

func newDraft(dir, name string, seal *secrets.Sealer) (*draft, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	file, err := os.CreateTemp(dir, "draft-")
	if err != nil {
		return nil, err
	}

	out := bufio.NewWriterSize(file, 128<<10)
	return &draft{file: file, name: name, seal: seal, out: out, checksum: crc32.NewIEEE()}, nil
}

func (d *draft) chunks() int { return len(d.rows) / rowSize }

func (d *draft) add(chunk []byte) {
	sealed := d.seal.Seal(chunkPlace(d.name), chunk)
	_, _ = d.out.Write(sealed)
	d.checksum.Write(sealed)
	d.size += int64(len(sealed))

	d.rows = binary.BigEndian.AppendUint64(d.rows, delta.ID(chunk))
	d.rows = binary.BigEndian.AppendUint32(d.rows, uint32(d.size))
}

// commit makes the draft the entry with its name.
func (d *draft) commit() error {
	table := d.seal.Seal(tablePlace(d.name), append(d.checksum.Sum(nil), d.rows...))
	_, _ = d.out.Write(binary.BigEndian.AppendUint32(table, uint32(len(table))))
	if err := errors.Join(d.out.Flush(), d.file.Close()); err != nil {
		return err
	}
	return os.Rename(d.file.Name(), filepath.Join(filepath.Dir(d.file.Name()), d.name))
}

// abandon removes the draft, unless it is committed.
func (d *draft) abandon() {
	_ = d.file.Close()
	_ = os.Remove(d.file.Name()) // or else Sweep does
}
