// Package jsonfile reads and writes files with one JSON value. For files that must survive a crash, use
// internal/durable.
package jsonfile

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
)

// Read decodes the file at path into v. The error of a missing file is fs.ErrNotExist.
func Read(path string, v any) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return json.Unmarshal(data, v)
}

// Write replaces the file at path, with mode 0600, by way of path.tmp: other processes see all of it or nothing. It
// does not wait for the disk.
func Write(path string, v any) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	if err := os.WriteFile(path+".tmp", data, 0o600); err != nil {
		return err
	}
	return os.Rename(path+".tmp", path)
}

const (
	// Damaged is the suffix of a file that SetAside has renamed.
	Damaged = ".damaged"
	// DamagedLabel is the prefix of the engine labels with which a node reports such files. A label's value is a
	// sentence about the node, without its subject.
	DamagedLabel = "meshswarm.damaged."
)

// SetAside renames a file that cannot be used to path+Damaged, so that a new one can take its place. For a missing file
// it leaves an empty one under that name.
func SetAside(path string) error {
	err := os.Rename(path, path+Damaged)
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f, err := os.OpenFile(path+Damaged, os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	return f.Close()
}
