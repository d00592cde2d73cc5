package access

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/meshswarm/meshswarm/agent/api"
)

// OldAuditFile has the entries that are older than those in api.AuditFile.
const OldAuditFile = api.AuditFile + ".1"

// maxAuditFile is the size of each of the two files: about 12,000 entries.
const maxAuditFile = 2 << 20

// How a caller has reached the node.
const (
	ViaSocket  = "socket"
	ViaAccess  = "access"
	ViaAPIAddr = "api-addr"
)

// Entry is one requested change. It has nothing of the request's body.
type Entry = api.AuditEntry

// AuditLog stores the latest changes that were requested at one node, one JSON Entry per line. It keeps no file open,
// so during an upgrade both the old and the new agent can write to it.
type AuditLog struct {
	// Dir is the directory of the files.
	Dir string

	mu sync.Mutex
}

// Append adds an entry. When the file is full, it replaces the older one.
func (l *AuditLog) Append(e Entry) error {
	line, err := json.Marshal(e.Printable())
	if err != nil {
		return err
	}
	l.mu.Lock() // held across IO: the file is what it guards
	defer l.mu.Unlock()
	path := filepath.Join(l.Dir, api.AuditFile)
	if info, err := os.Stat(path); err == nil && info.Size()+int64(len(line)) >= maxAuditFile {
		if err := os.Rename(path, filepath.Join(l.Dir, OldAuditFile)); err != nil {
			return fmt.Errorf("rotate the audit log: %w", err)
		}
	}
	f, err := os.OpenFile(path, os.O_RDWR|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return fmt.Errorf("write the audit log: %w", err)
	}
	if !endsWithLine(f) { // the disk was full, or the machine has crashed
		line = append([]byte("\n"), line...)
	}
	_, err = f.Write(append(line, '\n'))
	if err = errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("write the audit log: %w", err)
	}
	return nil
}

func endsWithLine(f *os.File) bool {
	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		return true
	}
	last := make([]byte, 1)
	_, err = f.ReadAt(last, info.Size()-1)
	return err == nil && last[0] == '\n'
}

// Entries returns all entries, the oldest first. It skips lines that are damaged.
func (l *AuditLog) Entries() ([]Entry, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := []Entry{}
	for _, name := range []string{OldAuditFile, api.AuditFile} {
		text, err := os.ReadFile(filepath.Join(l.Dir, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("read the audit log: %w", err)
		}
		for line := range bytes.Lines(text) {
			var e Entry
			if json.Unmarshal(line, &e) == nil {
				all = append(all, e)
			}
		}
	}
	return all, nil
}
