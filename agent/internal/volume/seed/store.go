package seed

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/internal/lib/jsonfile"
	"github.com/meshswarm/meshswarm/secrets/durable"
)

// The endings of the two files that a Store has for each volume.
const (
	copySuffix   = ".copy"
	recordSuffix = ".files"
)

// maxConflicts limits Copy.Conflicts.
const maxConflicts = 10

// Store keeps a node's Copy and Record of each volume in a directory. Without them, all files in a volume count as
// written by tasks, so losing them loses no data. Callers must not write about one volume concurrently.
type Store struct {
	Dir    string
	Logger *slog.Logger
}

// Copy returns what is stored about the engine's volume with this name and these labels, or nil.
func (s Store) Copy(volume string, labels map[string]string) (*Copy, error) {
	c, err := s.Last(volume)
	if c == nil || !maps.Equal(c.Labels, labels) {
		return nil, err
	}
	return c, nil
}

// Last returns what is stored about the last volume with this name, whatever its labels, or nil.
func (s Store) Last(volume string) (*Copy, error) {
	c := &Copy{}
	if found, err := s.read(volume+copySuffix, c); !found {
		return nil, err
	}
	return c, nil
}

// Begin records that an update of a copy is about to be applied.
func (s Store) Begin(c *Copy, u Update) error {
	r := u.Record
	if !slices.ContainsFunc(r.Interrupted, func(files Files) bool { return maps.Equal(files, u.Seed) }) {
		r.Interrupted = append(slices.Clone(r.Interrupted), u.Seed)
	}
	if err := s.SaveRecord(c, r); err != nil {
		return err
	}
	c.Version, c.Foreign = "", false
	return s.SaveCopy(c)
}

// End records the result of an update.
func (s Store) End(c *Copy, version string, result Result) error {
	if err := s.SaveRecord(c, Record{Files: result.Files, Offered: result.Offered}); err != nil {
		return err
	}
	c.Version, c.Conflicts = version, result.Conflicts[:min(len(result.Conflicts), maxConflicts)]
	return s.SaveCopy(c)
}

// Record returns a copy's record, which is empty if none is stored.
func (s Store) Record(c *Copy) (Record, error) {
	var r Record
	if c.Foreign {
		return r, nil
	}
	if found, err := s.read(c.Volume+recordSuffix, &r); !found {
		return Record{}, err
	}
	return r, nil
}

// read reports whether the file exists and is intact.
func (s Store) read(name string, into any) (bool, error) {
	file := filepath.Join(s.Dir, name)
	err := jsonfile.Read(file, into)
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return err == nil, nil
	}
	if _, unreadable := errors.AsType[*fs.PathError](err); unreadable {
		return false, fmt.Errorf("read the record of a volume: %w", err)
	}
	s.Logger.Error("the record of a volume is damaged: all its files now count as written by tasks",
		"file", file, "err", err)
	return false, os.Remove(file)
}

// SaveCopy stores a copy durably.
func (s Store) SaveCopy(c *Copy) error { return s.write(c.Volume+copySuffix, c) }

// SaveRecord stores a copy's record durably.
func (s Store) SaveRecord(c *Copy, r Record) error { return s.write(c.Volume+recordSuffix, r) }

func (s Store) write(name string, value any) error {
	err := os.MkdirAll(s.Dir, 0o700)
	if err == nil {
		err = durable.WriteJSON(filepath.Join(s.Dir, name), value)
	}
	if err != nil {
		return fmt.Errorf("store the record of a volume: %w", err)
	}
	return nil
}

// Forget removes what is stored about a volume.
func (s Store) Forget(volume string) error {
	return errors.Join(
		os.RemoveAll(filepath.Join(s.Dir, volume+copySuffix)),
		os.RemoveAll(filepath.Join(s.Dir, volume+recordSuffix)),
	)
}

// Volumes returns the set of volumes that have a Copy.
func (s Store) Volumes() (map[string]bool, error) {
	entries, err := os.ReadDir(s.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the records of volumes: %w", err)
	}
	volumes := map[string]bool{}
	for _, e := range entries {
		if name, isCopy := strings.CutSuffix(e.Name(), copySuffix); isCopy {
			volumes[name] = true
		}
	}
	return volumes, nil
}
