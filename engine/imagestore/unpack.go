package imagestore

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/erofs/go-erofs"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/userns"
)

// treeFiles is the subdirectory that holds a layer's files. They are one level down because moving a directory needs
// write permission for it, which an image's root may not grant.
const treeFiles = "files"

// syncDisk syncs the whole file system that a directory is on, which is faster than syncing each file.
func syncDisk(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	return unix.Syncfs(int(f.Fd()))
}

// Unpack copies a directory of an image to the host. root is from RootFS or LayerDirs. The files belong to the given
// IDs.
func Unpack(root, dir, to string, ids userns.IDs) error {
	if ids.Single() && !isTop(root) {
		return unpack(root, dir, to)
	}
	if os.Getuid() == 0 {
		return asOwners(ids, nil, nil, unpackName, root, dir, to)
	}
	target, err := os.OpenFile(to, unix.O_PATH, 0) // the path may name a descriptor, which only this process has
	if err != nil {
		return err
	}
	defer target.Close()
	return asOwners(ids, target, nil, unpackName, root, dir, "/proc/self/fd/0")
}

// unpack is Unpack in this process. If it has a single user, all files belong to that user.
func unpack(file, dir, to string) error {
	from, done, err := OpenFiles(file)
	if err != nil {
		return err
	}
	defer done()
	root, err := os.OpenRoot(to)
	if err != nil {
		return err
	}
	defer root.Close()
	u := unpacking{from: from, to: root, owners: currentOwners(), links: map[fileID]string{}}
	err = fs.WalkDir(from, dir, func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		target, err := filepath.Rel(dir, name)
		if err == nil {
			err = u.add(name, target, d)
		}
		if err != nil {
			return fmt.Errorf("/%s: %w", name, err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, f := range slices.Backward(u.dirs) { // they may forbid writing, and writing changes their time
		if err := u.describe(f.name, f.info); err != nil {
			return err
		}
	}
	return nil
}

// unpacking is a copy under way.
type unpacking struct {
	from   fs.FS
	to     *os.Root
	owners *userns.IDs
	dirs   []unpackedDir
	links  map[fileID]string // the first names of files that have several
}

// fileID tells files apart. Each layer numbers its own.
type fileID struct {
	layer *listedLayer
	inode uint64
}

func idOf(f fs.File, s stored) fileID {
	if l, ok := f.(*layeredFile); ok {
		return fileID{l.in[0], s.Ino()}
	}
	return fileID{inode: s.Ino()}
}

type unpackedDir struct {
	name string
	info fs.FileInfo
}

// stored is the part of an EROFS file's metadata that fs.FileInfo lacks.
type stored interface {
	UID() uint32
	GID() uint32
	Ino() uint64
	Nlink() uint64
}

func (u *unpacking) add(name, target string, d fs.DirEntry) error {
	info, err := d.Info()
	if err != nil {
		return err
	}
	switch info.Mode().Type() {
	case fs.ModeDir:
		u.dirs = append(u.dirs, unpackedDir{target, info})
		if target == "." {
			return nil
		}
		return u.to.Mkdir(target, 0o700)
	case fs.ModeSymlink:
		link, err := fs.ReadLink(u.from, name)
		if err != nil {
			return err
		}
		if err := u.to.Symlink(link, target); err != nil {
			return err
		}
		return u.chown(target, info)
	case 0:
		return u.copy(name, target, info)
	}
	return nil // devices and pipes: containers have their own
}

func (u *unpacking) copy(name, target string, info fs.FileInfo) error {
	in, err := u.from.Open(name)
	if err != nil {
		return err
	}
	defer in.Close()
	if s, ok := info.(stored); ok && s.Nlink() > 1 {
		id := idOf(in, s)
		if first, ok := u.links[id]; ok {
			return u.to.Link(first, target)
		}
		u.links[id] = target
	}
	out, err := u.to.OpenFile(target, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	if err := errors.Join(err, u.describe(target, info)); err != nil {
		return errors.Join(err, out.Close())
	}
	return errors.Join(copyCapabilities(in, out), out.Close())
}

// copyCapabilities gives a copy the capabilities of a layer's file that has been read.
func copyCapabilities(from fs.File, to *os.File) error {
	l, ok := from.(*layeredFile)
	if !ok {
		return nil
	}
	content, ok := l.content.(*os.File)
	if !ok {
		return nil
	}
	value := make([]byte, 24)
	n, err := unix.Fgetxattr(int(content.Fd()), capabilityAttribute, value)
	if err != nil {
		return nil // it has none
	}
	return setCapabilities(to, string(value[:n]))
}

func (u *unpacking) chown(target string, info fs.FileInfo) error {
	s, ok := info.(stored)
	if !ok || u.owners == nil {
		return nil
	}
	uid, gid := u.owners.Fit(s.UID(), s.GID())
	if err := u.to.Lchown(target, int(uid), int(gid)); err != nil {
		return ownerError(uid, gid, err)
	}
	return nil
}

// describe sets owner, permissions and time, in this order: a change of the owner takes away some permissions.
func (u *unpacking) describe(target string, info fs.FileInfo) error {
	const permissions = fs.ModePerm | fs.ModeSetuid | fs.ModeSetgid | fs.ModeSticky
	mode := info.Mode()
	if s, ok := info.Sys().(*erofs.Stat); ok {
		mode = s.Mode // info.Mode lacks the set-ID and sticky bits
	}
	return errors.Join(
		u.chown(target, info),
		u.to.Chmod(target, mode&permissions),
		u.to.Chtimes(target, time.Time{}, info.ModTime()),
	)
}

// UnpackCommand is the command line by which this program, executed as another process, copies a root file system into
// the directory that is added as its last argument. The files belong to the users of that process.
func UnpackCommand(root string) []string { return []string{unpackName, root, "."} }
