package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/meshswarm/meshswarm/internal/durable"
	"github.com/meshswarm/meshswarm/internal/jsonfile"
)

// formatFile, in the engine's directory, holds a format.
const formatFile = "format.json"

// format is the content of formatFile.
type format struct {
	// Range is set once files belong to a range of user IDs. From then on, the containers of every runtime need that
	// range.
	Range bool `json:"range,omitempty"`
}

// CreateFormat gives an engine's directory its format file, unless it has one.
func CreateFormat(dir string) error {
	if _, err := os.Stat(filepath.Join(dir, formatFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return format{}.write(dir)
}

// readFormat returns the format of an engine's directory, which it creates for a new engine.
func readFormat(dir string, log *slog.Logger) (format, error) {
	var f format
	if err := errors.Join(os.MkdirAll(dir, 0o700), CreateFormat(dir)); err != nil {
		return f, err
	}

	path := filepath.Join(dir, formatFile)
	damaged := jsonfile.Read(path, &f)
	if damaged == nil {
		return f, nil
	}

	log.Error("read "+path, "err", damaged)
	// The file is copied, and not renamed: a directory without it would forget its range.
	old, _ := os.ReadFile(path)
	f.Range = hasRealOwners(filepath.Join(dir, volumesDir))
	if err := errors.Join(os.WriteFile(path+jsonfile.Damaged, old, 0o600), f.write(dir)); err != nil {
		return f, fmt.Errorf("replace the damaged file %s: %w", path, err)
	}
	return f, nil
}

func (f format) write(dir string) error {
	return durable.WriteJSON(filepath.Join(dir, formatFile), f)
}
