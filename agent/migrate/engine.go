package migrate

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/engine"
)

// engineDir gives a built-in engine from 0.2 the files that record its runtime and its format. It keeps its runtime.
func engineDir(dataDir string) error {
	dir := filepath.Join(dataDir, datadir.Engine)
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	stored, err := config.Load(dataDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	last, err := stored.LastRuntime(dataDir)
	if err != nil {
		return err
	}
	if last == (config.RuntimeChoice{}) {
		return nil // only volumes are left, and the next engine is a new one
	}

	if err := config.KeepRuntime(dataDir, last); err != nil {
		return fmt.Errorf("record the built-in engine's runtime: %w", err)
	}
	if err := engine.CreateFormat(dir); err != nil {
		return fmt.Errorf("record the built-in engine's format: %w", err)
	}
	return nil
}
