// Package sealedfile reads and writes files of JSON that are encrypted with a node's storage key. The file's name is
// part of the seal, so a file cannot be renamed.
package sealedfile

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/meshswarm/meshswarm/internal/durable"
)

// Sealer encrypts file contents, against readers of the disk (secrets.Sealer).
type Sealer interface {
	Seal(ad, plain []byte) []byte
	Open(ad, sealed []byte) ([]byte, error)
}

// Load reads what Save has written. A missing file is the zero value.
func Load[T any](dir, name string, s Sealer) (v T, err error) {
	var none T
	sealed, err := os.ReadFile(filepath.Join(dir, name))
	if errors.Is(err, fs.ErrNotExist) {
		return none, nil
	}
	if err != nil {
		return none, err
	}
	plain, err := s.Open([]byte(name), sealed)
	if err != nil {
		return none, fmt.Errorf("open %s: %w", name, err)
	}
	if err := json.Unmarshal(plain, &v); err != nil {
		return none, fmt.Errorf("read %s: %w", name, err)
	}
	return v, nil
}

// Save writes a value to a file that only this node can read.
func Save(dir, name string, s Sealer, v any) error {
	plain, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, name), s.Seal([]byte(name), plain))
}
