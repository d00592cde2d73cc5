// Package backup defines the header and the key of a swarm's backup, which the manager and the command both need. A
// manager writes the backup (package agent), and the command checks it on any system.
package backup

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/meshswarm/meshswarm/secrets"
)

// Header is the unencrypted part of a backup.
type Header struct {
	SwarmID string `json:"SwarmID"`
	// NodeID is the manager that made it.
	NodeID  string    `json:"NodeID"`
	Index   uint64    `json:"Index"`
	Time    time.Time `json:"Time"`
	Version string    `json:"Version"` // of meshswarm
}

// Open reads the header of a backup.
func Open(in io.Reader) (a *secrets.Archive, about Header, err error) {
	a, err = secrets.OpenArchive(in)
	if err != nil {
		return a, about, err
	}
	if err := json.Unmarshal(a.About, &about); err != nil || about.SwarmID == "" {
		return a, about, secrets.ErrArchiveDamaged
	}
	return a, about, nil
}

// Key seals one backup, with a passphrase or a key that a user keeps.
type Key struct{ key secrets.ArchiveKey }

// minPassphrase prevents backups that are easy to open: they hold the swarm's CA key and all secrets.
const minPassphrase = 8

// NewKey derives a key from a passphrase. That takes some tenths of a second on purpose, to slow down guessing.
func NewKey(passphrase []byte) (Key, error) {
	if len(passphrase) < minPassphrase {
		return Key{}, fmt.Errorf("the passphrase or key has %d characters: take %d or more, for a backup "+
			"holds all secrets of the swarm", len(passphrase), minPassphrase)
	}
	key, err := secrets.NewArchiveKey(passphrase)
	return Key{key}, err
}

// Request is the body of POST /meshswarm/backup.
func (k Key) Request() ([]byte, error) { return json.Marshal(k.key) }

// ValidRequest reports whether a text is a result of Key.Request.
func ValidRequest(text []byte) bool {
	var key secrets.ArchiveKey
	return json.Unmarshal(text, &key) == nil && len(key.Key) == secrets.SealKeySize
}

// Sample returns an empty archive that is sealed with a result of Key.Request, or nil for any other text. Keys are
// salted, so it takes the passphrase itself to check whether it matches: see Rejects.
func Sample(request []byte) []byte {
	var key secrets.ArchiveKey
	var out bytes.Buffer
	if json.Unmarshal(request, &key) != nil {
		return nil
	}
	if w, err := secrets.NewArchive(&out, key, nil); err != nil || w.Close() != nil {
		return nil
	}
	return out.Bytes()
}

// Rejects reports whether sample is a result of Sample for another passphrase.
func Rejects(sample, passphrase []byte) bool {
	archive, err := secrets.OpenArchive(bytes.NewReader(sample))
	if err == nil {
		_, err = archive.Open(passphrase)
	}
	return errors.Is(err, secrets.ErrPassphrase)
}

// Check reads a backup to its end and returns its header. Without an error the backup is complete.
func (k Key) Check(in io.Reader) (Header, error) {
	archive, about, err := Open(in)
	if err != nil {
		return about, err
	}
	content, err := archive.OpenWith(k.key.Key)
	if err != nil {
		return about, err
	}
	_, err = io.Copy(io.Discard, content)
	return about, err
}
