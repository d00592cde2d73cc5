package seed

import (
	"crypto/sha256"
	"encoding/hex"
	"os"
	"path"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// The Record stays on its node, but extended attributes travel with a volume's files: in moves, snapshots and exports.
// So each file of a seed is stamped with its hash, from which a node can rebuild the record. For links, see
// stamp_links.go.

// stampAttribute has the file's hash, and the start of the hash of its path, so that a file which a task has copied or
// renamed does not count as the seed's. Both are binary, so that they fit into an inode.
const stampAttribute = "user.meshswarm.seed"

// untrackedAttribute takes its place for a file that git does not track, which must not be removed if a seed lacks it.
const untrackedAttribute = "user.meshswarm.sent"

const pathHashSize = 8

func pathHash(name string) string {
	sum := sha256.Sum256([]byte(name))
	return string(sum[:pathHashSize])
}

// stamp marks the file at the path at as the seed's file name. Errors are ignored: without the attribute, which some
// file systems lack, the file merely counts as a task's if the record is lost.
func stamp(root *os.Root, at, name string, e Entry) {
	if e.Kind != File {
		return
	}
	f, err := openRegular(root, at)
	if err != nil {
		return
	}
	defer f.Close()
	sum, _ := hex.DecodeString(e.Hash) // Read has encoded it
	attribute, other := stampAttribute, untrackedAttribute
	if !e.IsTracked() {
		attribute, other = other, attribute
	}
	_ = unix.Fremovexattr(int(f.Fd()), other)
	_ = unix.Fsetxattr(int(f.Fd()), attribute, append(sum, pathHash(name)...), 0)
}

// openRegular opens a file that was regular when it was listed. It does not wait if that has become a pipe.
func openRegular(root *os.Root, name string) (*os.File, error) {
	return root.OpenFile(name, os.O_RDONLY|unix.O_NONBLOCK, 0)
}

// stampedHash returns the hash that a file had when a seed was written, or "".
func stampedHash(root *os.Root, name, attribute string) string {
	f, err := openRegular(root, name)
	if err != nil {
		return ""
	}
	defer f.Close()
	value := make([]byte, sha256.Size+pathHashSize)
	n, err := unix.Fgetxattr(int(f.Fd()), attribute, value)
	if err != nil || n != len(value) || string(value[sha256.Size:]) != pathHash(name) {
		return ""
	}
	return hex.EncodeToString(value[:sha256.Size])
}

// Stamped returns the entries that seeds have put into a volume without a record, as far as the caller may read them.
func Stamped(dir string) Files {
	files := Files{}
	if root, err := os.OpenRoot(dir); err == nil {
		_ = addStamped(files, root, top, nil) // the others count as a task's
		_ = root.Close()
	}
	return files
}

// addStamped adds the stamped files and links below a directory, and the directories that they are in. A task may have
// changed them since, so they have no time. next is the seed that is about to be merged, or nil.
func addStamped(f Files, root *os.Root, dir string, next Files) error {
	entries, err := readDirectory(root, dir)
	if err != nil {
		return err
	}

	links := readLinkStamps(root, dir)
	for _, child := range entries {
		name := path.Join(dir, child.Name())
		found, err := stat(root, name)
		if err != nil {
			return err
		}

		before := len(f)
		var e Entry
		switch found.Kind {
		case File:
			e = stampedFile(root, name, found)
		case Link:
			e = links.entry(name, found, next[name])
		case Directory:
			if err := addStamped(f, root, name, next); err != nil {
				return err
			}
		}
		if len(f) > before { // a stamp covers the path, so the seed had this directory, too
			e = found
		}
		if e.Kind != "" {
			f[name] = e
		}
	}
	return nil
}

// stampedFile returns a file as a seed has written it, or the zero Entry if none has.
func stampedFile(root *os.Root, name string, found Entry) Entry {
	e := Entry{Kind: File, Hash: stampedHash(root, name, stampAttribute), Size: found.Size, Mode: found.Mode}
	if e.Hash == "" {
		e.Hash = stampedHash(root, name, untrackedAttribute)
		e.Origin, e.Stray = projectfiles.Untracked, true
	}
	if e.Hash == "" {
		return Entry{}
	}
	return e
}
