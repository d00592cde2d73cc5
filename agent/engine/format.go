package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/meshswarm/meshswarm/internal/lib/jsonfile"
	"github.com/meshswarm/meshswarm/secrets/durable"
)

// formatFile is in the directory of an engine that never goes back to version 0.2. Without it, the engine converts
// nothing, and stores only what 0.2 reads.
const formatFile = "format.json"

// format is the content of formatFile.
type format struct {
	// Range is set once files belong to a range of user IDs. From then on, the containers of every runtime need that
	// range.
	Range bool `json:"range,omitempty"`
}

// Convertible reports whether the engine with this directory may store what version 0.2 cannot read: it is new, or
// AllowConversion has been called.
func Convertible(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, formatFile))
	_, used := os.Stat(filepath.Join(dir, imagesDir))
	return err == nil || errors.Is(used, fs.ErrNotExist)
}

// AllowConversion records that the engine with this directory never goes back to version 0.2. It takes effect when the
// engine is next opened.
func AllowConversion(dir string) error {
	if _, err := os.Stat(filepath.Join(dir, formatFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return format{}.write(dir)
}

// readFormat returns the format of an engine's directory, or nil if it has the format of version 0.2.
func readFormat(dir string, log *slog.Logger) (*format, error) {
	if !Convertible(dir) {
		return nil, nil
	}
	if err := errors.Join(os.MkdirAll(dir, 0o700), AllowConversion(dir)); err != nil {
		return nil, err
	}
	f, path := &format{}, filepath.Join(dir, formatFile)
	damaged := jsonfile.Read(path, f)
	if damaged == nil {
		return f, nil
	}
	log.Error("read "+path, "err", damaged)
	// The file is copied, and not renamed: a directory without it is one of version 0.2.
	old, _ := os.ReadFile(path)
	f.Range = hasRealOwners(filepath.Join(dir, volumesDir))
	if err := errors.Join(os.WriteFile(path+jsonfile.Damaged, old, 0o600), f.write(dir)); err != nil {
		return nil, fmt.Errorf("replace the damaged file %s: %w", path, err)
	}
	return f, nil
}

func (f format) write(dir string) error {
	return durable.WriteJSON(filepath.Join(dir, formatFile), f)
}
