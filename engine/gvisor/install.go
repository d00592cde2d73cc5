package gvisor

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/meshswarm/meshswarm/internal/filesystem"
)

// self is this process' own program, even if its file was replaced or deleted meanwhile.
const self = "/proc/self/exe"

// helperNames are this program's names in the directory helpers.
var helperNames = []string{sentryName, prewarmerName, unmounterName}

// Install makes a directory in dir with this binary under the names that gVisor needs, and returns the path of the
// runsc command. Each build of meshswarm has its own directory, because only the build that started a container
// understands its state.
func Install(dir string) (command string, err error) {
	info, err := os.Stat(self)
	if err != nil {
		return "", err
	}
	build := filepath.Join(dir, fmt.Sprintf("%x-%x", info.Size(), info.ModTime().UnixNano()))
	if err := os.MkdirAll(filepath.Join(build, helpers), 0o700); err != nil {
		return "", err
	}
	command = filepath.Join(build, commandName)
	if err := place(info, command); err != nil {
		return "", fmt.Errorf("install gVisor's parts: %w", err)
	}
	for _, name := range helperNames {
		if err := link(command, filepath.Join(build, helpers, name)); err != nil {
			return "", fmt.Errorf("install gVisor's parts: %w", err)
		}
	}
	return command, nil
}

// place links this program to a path, or copies it there, unless the path has it already. A link to another user's file
// is refused by most systems, and impossible to another file system.
func place(info fs.FileInfo, to string) error {
	if old, err := os.Stat(to); err == nil && old.Size() == info.Size() {
		return nil
	}
	// A loss of power may have truncated the file.
	if err := os.Remove(to); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	from, err := os.Open(self)
	if err != nil {
		return err
	}
	defer from.Close()
	if program, err := os.Executable(); err == nil && info.Mode()&0o055 == 0o055 { // all users of containers run it
		if now, err := os.Stat(program); err == nil && os.SameFile(now, info) && os.Link(program, to) == nil {
			return from.Sync() // the program may have been copied a moment ago
		}
	}
	tmp, err := os.CreateTemp(filepath.Dir(to), ".copy-*")
	if err != nil {
		return err
	}
	defer os.Remove(tmp.Name()) // gone after the rename
	_, err = io.Copy(tmp, from)
	// The directory keeps other accounts out. If the file's mode did, gVisor would blame it for every failed start.
	if err = errors.Join(err, tmp.Chmod(0o755), tmp.Sync(), tmp.Close()); err != nil {
		return err
	}
	return os.Rename(tmp.Name(), to)
}

// link gives the command's file a second name, in place of any other file with that name.
func link(command, to string) error {
	want, err := os.Stat(command)
	if err != nil {
		return err
	}
	if old, err := os.Stat(to); err == nil && !os.SameFile(old, want) {
		if err := os.Remove(to); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if err := os.Link(command, to); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// RemoveOthers removes the directories that Install has made in dir, except those whose runsc command is in used.
func RemoveOthers(dir string, used map[string]bool) error {
	builds, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	var errs []error
	for _, b := range builds {
		path := filepath.Join(dir, b.Name())
		if !used[filepath.Join(path, commandName)] {
			errs = append(errs, os.RemoveAll(path))
			continue
		}
		halves, _ := filesystem.Glob(path, ".copy-*") // of a process that was killed
		for _, half := range halves {
			errs = append(errs, os.Remove(half))
		}
	}
	return errors.Join(errs...)
}
