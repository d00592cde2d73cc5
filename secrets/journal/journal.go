// Package journal keeps tables of entries in a sealed file, to which a change appends only the entries that differ.
// When the changes have outgrown the tables, the file is replaced. So the cost of a change does not depend on the size
// of the tables.
//
// The file has a head and records (records.go). The first record has all entries. Data directories up to format 5
// have a file without a head, which is the sealed JSON of all entries. Load reads it, and the next Save replaces it.
package journal

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/meshswarm/meshswarm/internal/durable"
)

const (
	// minChanges is how many bytes of changes a file may have, however small its tables are.
	minChanges = 256 << 10
	// growth is how much padding a file gets behind a record that enlarges it. The next records overwrite the padding,
	// so their syncs need no write to the file system's journal.
	growth = 32 << 10
)

// Sealer encrypts records (secrets.Sealer).
type Sealer interface {
	Seal(ad, plain []byte) []byte
	Open(ad, sealed []byte) ([]byte, error)
}

// Journal is the file for a T, which is a map with strings as keys, or a struct of such maps with JSON tags. It is not
// safe for concurrent use.
type Journal[T any] struct {
	Path string
	// AD binds the sealed content to its purpose.
	AD     []byte
	Sealer Sealer

	// file describes the file after the last write. It is nil if the next write has to replace the file.
	file  fs.FileInfo
	saved T
	chain chain
	// end is the offset of the next record, and limit the offset that records may reach.
	end, limit int64
}

// Load reads the file. A missing file is the zero value.
func (j *Journal[T]) Load() (T, error) {
	var v, none T
	data, err := os.ReadFile(j.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return none, nil
	}
	if err != nil {
		return none, err
	}
	if records, ok := bytes.CutPrefix(data, []byte(head)); ok {
		err = j.newChain().read(records, func(plain []byte) error { return apply(&v, plain) })
	} else if data, err = j.Sealer.Open(j.AD, data); err == nil {
		err = json.Unmarshal(data, &v)
	}
	if err != nil {
		return none, fmt.Errorf("read %s: %w", j.Path, err)
	}
	return v, nil
}

// Save makes v the file's content, and returns when that is on the disk. The Journal keeps v for the next comparison,
// so the caller must not change anything that v refers to.
func (j *Journal[T]) Save(v T) error {
	if !j.isAsWritten() {
		return j.replace(v)
	}
	c, differs := diff(j.saved, v)
	if !differs {
		return nil
	}
	plain, err := json.Marshal(c)
	if err != nil {
		return err
	}
	record := j.chain.seal(plain)
	if j.end+int64(len(record)) > j.limit {
		err = j.replace(v)
		if err == nil || j.file == nil {
			return err
		}
		// A disk without room for a second file may still have room for the record.
	}
	j.file, err = j.append(record)
	j.saved, j.chain = v, j.chain.after(record)
	j.end += int64(len(record) + len(confirmed))
	return err
}

func (j *Journal[T]) newChain() chain { return chain{sealer: j.Sealer, ad: j.AD} }

// isAsWritten reports whether the file is still the result of the last write. A user may have deleted it, or an
// upgrade's other agent may have replaced it.
func (j *Journal[T]) isAsWritten() bool {
	if j.file == nil {
		return false
	}
	now, err := os.Stat(j.Path)
	if err != nil || !os.SameFile(now, j.file) {
		return false
	}
	return now.Size() == j.file.Size() && now.ModTime().Equal(j.file.ModTime()) // inode numbers are reused
}

// replace writes a new file with one record. After a failure, j.file is nil unless the old file is intact.
func (j *Journal[T]) replace(v T) error {
	plain, err := json.Marshal(change[T]{Set: v})
	if err != nil {
		return err
	}
	record := j.newChain().seal(plain)
	err = durable.WriteFile(j.Path, fmt.Appendf(nil, "%s%s%s", head, record, confirmed))
	if err != nil {
		if !j.isAsWritten() {
			j.file = nil
		}
		return err
	}
	j.saved, j.chain = v, j.newChain().after(record)
	j.end = int64(len(head) + len(record) + len(confirmed))
	j.limit = j.end + max(j.end, minChanges)
	j.file, err = os.Stat(j.Path)
	return err
}

// append adds a record to the file, and describes the result. After an error, the file's end is unknown.
func (j *Journal[T]) append(record []byte) (fs.FileInfo, error) {
	f, err := os.OpenFile(j.Path, os.O_WRONLY, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if _, err := f.WriteAt(record, j.end); err != nil {
		return nil, err
	}
	end := j.end + int64(len(record))
	if end >= j.file.Size() {
		_, _ = f.WriteAt(make([]byte, growth), end) // the record is valid without it
	}
	if err := durable.SyncData(f); err != nil {
		return nil, err
	}
	if _, err := f.WriteAt([]byte(confirmed), end); err != nil {
		return nil, err
	}
	return f.Stat()
}
