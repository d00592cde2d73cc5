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

	"github.com/meshswarm/meshswarm/internal/durable"
	"github.com/meshswarm/meshswarm/internal/jsonfile"
)

// The endings of the two files that a Store has for each volume.
const (
	versionSuffix = ".copy"
	recordSuffix  = ".files"
)

// maxConflicts limits Version.Conflicts.
const maxConflicts = 10

// Store keeps a node's Version and Record of each volume in a directory. Without them, all files in a volume count as
// written by tasks, so losing them loses no data. Callers must not write about one volume concurrently.
type Store struct {
	Dir    string
	Logger *slog.Logger
}

// Version returns what is stored about the engine's volume with this name and these labels, or nil.
func (s Store) Version(volume string, labels map[string]string) (*Version, error) {
	c, err := s.Last(volume)
	if c == nil || !maps.Equal(c.Labels, labels) {
		return nil, err
	}
	return c, nil
}

// Last returns what is stored about the last volume with this name, whatever its labels, or nil.
func (s Store) Last(volume string) (*Version, error) {
	c := &Version{}
	if found, err := s.read(volume+versionSuffix, c); !found {
		return nil, err
	}
	return c, nil
}

// Begin records that an update of a version is about to be applied.
func (s Store) Begin(c *Version, u Update) error {
	r := u.Record
	if !slices.ContainsFunc(r.Interrupted, func(files Files) bool { return maps.Equal(files, u.Seed) }) {
		r.Interrupted = append(slices.Clone(r.Interrupted), u.Seed)
	}
	if err := s.SaveRecord(c, r); err != nil {
		return err
	}
	c.SeedID, c.Foreign = "", false
	return s.SaveVersion(c)
}

// End records the result of an update.
func (s Store) End(c *Version, seedID string, result Result) error {
	if err := s.SaveRecord(c, Record{Files: result.Files, Offered: result.Offered}); err != nil {
		return err
	}
	c.SeedID, c.Conflicts = seedID, result.Conflicts[:min(len(result.Conflicts), maxConflicts)]
	return s.SaveVersion(c)
}

// Record returns a version's record, which is empty if none is stored.
func (s Store) Record(c *Version) (Record, error) {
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

// SaveVersion stores a version durably.
func (s Store) SaveVersion(c *Version) error { return s.write(c.Volume+versionSuffix, c) }

// SaveRecord stores a version's record durably.
func (s Store) SaveRecord(c *Version, r Record) error { return s.write(c.Volume+recordSuffix, r) }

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
		os.RemoveAll(filepath.Join(s.Dir, volume+versionSuffix)),
		os.RemoveAll(filepath.Join(s.Dir, volume+recordSuffix)),
	)
}

// Volumes returns the set of volumes that have a Version.
func (s Store) Volumes() (map[string]bool, error) {
	entries, err := os.ReadDir(s.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the records of volumes: %w", err)
	}
	volumes := map[string]bool{}
	for _, e := range entries {
		if name, isVersion := strings.CutSuffix(e.Name(), versionSuffix); isVersion {
			volumes[name] = true
		}
	}
	return volumes, nil
}
