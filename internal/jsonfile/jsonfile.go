// Package jsonfile reads and writes files with one JSON value. secrets/durable writes those that must survive a crash.
package jsonfile

import (
	"encoding/json"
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
