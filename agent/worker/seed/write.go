package seed

import (
	"archive/tar"
	"errors"
	"io"
	"io/fs"
	"os"
	"syscall"
	"time"

	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// staging is the name, in the volume's top, under which a file is written before it is put in its place.
const staging = ".meshswarm-update"

// backdating is how far in the past the time of a written file lies. A task's first write thus changes that time, even
// if only seconds are compared.
const backdating = 2 * time.Second

// write replaces found with an entry of the seed. It reports false if a task's file or change is in the way.
func (m *merge) write(name string, found Entry, h *tar.Header, content io.Reader) (bool, error) {
	if ready, err := m.restoreParents(name); !ready {
		return false, err
	}
	wanted := m.Seed[name]
	if err := m.stage(name, &wanted, h, content); err != nil {
		return false, err
	}
	// Tasks of other services may be running.
	now, err := stat(m.root, name)
	if now.Kind == File {
		now.Hash = found.Hash
	}
	if err != nil || now != found {
		return false, errors.Join(err, m.root.Remove(staging))
	}
	if err := m.root.Rename(staging, name); err != nil {
		return false, err
	}
	m.result.Files[name] = wanted
	return true, nil
}

// restoreParents creates the missing directories above a path. It reports false if one is something else now.
func (m *merge) restoreParents(name string) (bool, error) {
	for dir := range parents(name) {
		found, err := stat(m.root, dir)
		switch {
		case err != nil:
			return false, err
		case found.Kind == Directory:
			continue
		case found.Kind != "":
			return false, nil
		}
		if written, err := m.write(dir, found, nil, nil); !written {
			return false, err
		}
	}
	return true, nil
}

// stage creates an entry under the name staging, and sets the time of a file in it. A directory needs no header.
func (m *merge) stage(name string, e *Entry, h *tar.Header, content io.Reader) (err error) {
	switch e.Kind {
	case Directory:
		err = m.root.Mkdir(staging, 0o700)
	case Link:
		err = m.root.Symlink(h.Linkname, staging)
	default:
		err = m.stageFile(e, content)
	}
	if err != nil {
		return err
	}
	stamp(m.root, staging, name, *e) // the mode may forbid that later
	return m.setMetadata(staging, *e)
}

func (m *merge) stageFile(e *Entry, content io.Reader) error {
	f, err := m.root.OpenFile(staging, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	sum, err := projectfiles.Hash(io.TeeReader(content, f))
	if err != nil {
		return err
	}
	if sum != e.Hash {
		return errors.New("its content differs from the archive's list")
	}
	if !m.Unused { // after a loss of power, an empty file would look like a task's
		if err := f.Sync(); err != nil {
			return err
		}
	}
	e.Modified = time.Now().Add(-backdating).Unix()
	return m.root.Chtimes(staging, time.Time{}, time.Unix(e.Modified, 0))
}

func (m *merge) setMetadata(name string, e Entry) error {
	if err := m.chown(name); err != nil {
		return err
	}
	return m.chmod(name, e)
}

// chown gives an entry to the owner. A node with a single user cannot, but its tasks see all files as their own.
func (m *merge) chown(name string) error {
	err := m.root.Lchown(name, m.Owner.UID, m.Owner.GID)
	if errors.Is(err, syscall.EPERM) || errors.Is(err, syscall.EINVAL) {
		return nil
	}
	return err
}

// chmod sets an entry's mode. Many images start as root and then change their user, so a directory that is not private
// becomes writable for all, as a laptop's directories are in Docker Desktop.
func (m *merge) chmod(name string, e Entry) error {
	const others = fs.FileMode(0o077)
	switch {
	case e.Kind == File:
		return m.root.Chmod(name, e.Mode)
	case e.Kind == Directory && e.Mode&others == 0:
		return m.root.Chmod(name, 0o700)
	case e.Kind == Directory:
		return m.root.Chmod(name, fs.ModePerm)
	}
	return nil
}
