package config

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/meshswarm/meshswarm/agent/node/datadir"
)

// MarkNoBoot records whether the node of a data directory is meant to start at boot although nothing on its machine can
// start it. The node reports that to the managers.
func MarkNoBoot(dir string, noBoot bool) error {
	path := filepath.Join(dir, datadir.NoBoot)
	if noBoot {
		return os.WriteFile(path, nil, 0o600)
	}
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// NoBoot reports what MarkNoBoot has recorded.
func NoBoot(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, datadir.NoBoot))
	return err == nil
}
