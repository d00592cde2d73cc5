package copier

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/internal/filesystem"
)

// A restore to a path of the machine writes into a stage: a hidden directory on the same file system. Its files get
// their places by renaming, which replaces nothing. So the only files that are ever removed are those in a stage.

// Step is a request that concerns one path of the machine.
type Step struct {
	Do Action `json:"do"`
	// Path and Stage are as the copier finds them. File is set if the stage has the single file that belongs at Path.
	Path  string `json:"path"`
	Stage string `json:"stage,omitempty"`
	File  bool   `json:"file,omitempty"`
}

// Action is what a Step does.
type Action string

// The actions of a Step. Each can be repeated after an interruption.
const (
	Look    Action = "look"    // fills in Result.Found
	Publish Action = "publish" // gives the files of the stage their places
	Unstage Action = "unstage" // removes the stage
)

// Found is what is at the Path of a Step.
type Found struct {
	// Missing counts the last elements of the path that do not exist.
	Missing int `json:"missing,omitempty"`
	// Type has the type bits of the file's mode.
	Type fs.FileMode `json:"type,omitempty"`
	// Empty is set for an empty file, and for a directory with nothing but stages.
	Empty bool `json:"empty,omitempty"`
	// Staged is set if the stage exists.
	Staged bool `json:"staged,omitempty"`
}

// makeStage creates the volume's directory, if that is a stage.
func (v Volume) makeStage() error {
	if !v.Stage || !isMissing(v.Dir) {
		return nil
	}
	if err := unix.Mkdir(v.Dir, 0o700); err != nil {
		return fmt.Errorf("create a directory at or beside the path: %w", err)
	}
	return syncDir(filepath.Dir(v.Dir))
}

func (s *Step) run() (Found, error) {
	if s.Do == Look {
		return s.look()
	}

	if !strings.HasPrefix(filepath.Base(s.Stage), filesystem.StagePrefix) {
		return Found{}, fmt.Errorf("%q is no stage", s.Stage)
	}
	if _, err := os.Lstat(s.Stage); errors.Is(err, fs.ErrNotExist) {
		return Found{}, nil
	}

	if s.Do == Publish {
		if err := s.publish(); err != nil {
			return Found{}, err
		}
	}
	return Found{}, errors.Join(os.RemoveAll(s.Stage), syncDir(filepath.Dir(s.Stage)))
}

func (s *Step) look() (found Found, _ error) {
	_, err := os.Lstat(s.Stage)
	found.Staged = err == nil

	for at := s.Path; isMissing(at); at = filepath.Dir(at) {
		found.Missing++
	}
	if found.Missing > 0 {
		return found, nil
	}

	info, err := os.Stat(s.Path)
	if err != nil {
		return found, err
	}
	found.Type = info.Mode().Type()
	if info.IsDir() {
		found.Empty, err = filesystem.IsEmpty(s.Path)
	} else {
		found.Empty = info.Mode().IsRegular() && info.Size() == 0
	}
	return found, err
}

func isMissing(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}

func (s *Step) publish() error {
	parent := filepath.Dir(s.Path)
	if err := makeParents(parent); err != nil {
		return err
	}
	if !s.File && isMissing(s.Path) {
		return errors.Join(renameNew(s.Stage, s.Path), syncDir(parent))
	}

	entries, err := os.ReadDir(s.Stage)
	if err != nil {
		return err
	}
	if s.File {
		return errors.Join(s.publishFile(entries), syncDir(parent))
	}

	// The directory itself stays: it may be a mount point, or in a directory that this process cannot write to.
	for _, e := range entries {
		err := renameNew(filepath.Join(s.Stage, e.Name()), filepath.Join(s.Path, e.Name()))
		hasItsOwn := e.Name() == filesystem.LostAndFound && errors.Is(err, fs.ErrExist)
		if err != nil && !hasItsOwn {
			return err
		}
	}
	return errors.Join(copyMetadata(s.Stage, s.Path), syncDir(s.Path))
}

// publishFile moves the only file of a stage, unless that was done before. It takes the place of an empty file, or of
// the empty directory that an engine creates for a missing one.
func (s *Step) publishFile(entries []fs.DirEntry) error {
	if len(entries) == 0 {
		return nil
	}

	info, err := os.Lstat(s.Path)
	if err == nil && (info.IsDir() || info.Size() == 0) {
		if err := os.Remove(s.Path); err != nil {
			return err
		}
	}
	return renameNew(filepath.Join(s.Stage, entries[0].Name()), s.Path)
}

// makeParents creates a directory and those above it. They belong to the owner of the directory that exists, so that a
// project in a user's home stays that user's.
func makeParents(dir string) error {
	if !isMissing(dir) {
		return nil
	}
	above := filepath.Dir(dir)
	if err := makeParents(above); err != nil {
		return err
	}

	var st unix.Stat_t
	if err := errors.Join(unix.Stat(above, &st), os.Mkdir(dir, 0o755)); err != nil {
		return err
	}
	_ = os.Lchown(dir, int(st.Uid), int(st.Gid)) // not every process may
	return syncDir(above)
}

// renameNew renames a file, and fails if the new name is taken.
func renameNew(from, to string) error {
	err := unix.Renameat2(unix.AT_FDCWD, from, unix.AT_FDCWD, to, unix.RENAME_NOREPLACE)
	if errors.Is(err, unix.EINVAL) && isMissing(to) { // the file system lacks the flag
		err = unix.Rename(from, to)
	} else if errors.Is(err, unix.EINVAL) {
		err = unix.EEXIST
	}
	if err != nil {
		return fmt.Errorf("create %q: %w", filepath.Base(to), err)
	}
	return nil
}

// copyMetadata gives a directory the owner, mode and attributes of another. A directory of an account that containers
// cannot act for keeps its own.
func copyMetadata(from, to string) error {
	source := &file{dir: unix.AT_FDCWD, name: from, fd: -1}
	defer source.close()
	if err := errors.Join(unix.Lstat(from, &source.stat), source.open()); err != nil {
		return err
	}
	xattrs, err := source.xattrs(make([]byte, snapshot.BlockSize))
	if err != nil {
		return err
	}

	err = os.Chown(to, int(source.stat.Uid), int(source.stat.Gid))
	if err == nil {
		err = unix.Chmod(to, source.stat.Mode&0o7777)
	}
	if errors.Is(err, fs.ErrPermission) {
		return nil
	}
	for _, x := range xattrs {
		err = errors.Join(err, unix.Setxattr(to, x.Name, []byte(x.Value), 0))
	}
	return err
}

// syncDir writes a directory's names to the disk, unless this process may not read it.
func syncDir(path string) error {
	dir, err := os.Open(path)
	if errors.Is(err, fs.ErrPermission) {
		return nil
	} else if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
