package seed

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"

	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// Comparison finds what tasks have changed in a volume. A change of owner, mode or time does not count.
type Comparison struct {
	// Seeded is what the node has put there.
	Seeded Files
	// MountPoints are the paths that an engine may have created, as an empty file or directory, with their parents.
	MountPoints []string
	// OnlyFiles ignores the directories that tasks have added. What is in them still counts.
	OnlyFiles bool
	// Thorough reads every file. Otherwise a file with its recorded size and time counts as unchanged.
	Thorough bool
	// Limit ends the search after that many changes. It must be positive.
	Limit int
	// PerDirectory, if positive, skips what tasks have added to a directory after that many entries, so that one
	// directory with uploads does not use up Limit. It has no effect on an archive.
	PerDirectory int
	// Offered has files that are not subject to PerDirectory, and are hashed if they have the size that it gives.
	Offered Files
	// Found, unless it is nil, receives the entry of each change, as in projectfiles.Contents.Changed.
	Found Files
}

// maxCompared is the size, in bytes, up to which Comparison.Found has the hash of each edited file. It also has that
// of the first added files of this size, up to maxAddedCompared in all.
const maxCompared, maxAddedCompared = 1 << 20, 16 << 20

// errEnough ends a search at its limit.
var errEnough = errors.New("enough changes were found")

// search is a Comparison under way.
type search struct {
	Comparison
	seen    map[string]bool
	changed []string
	// addedBytes counts for maxAddedCompared.
	addedBytes int64
}

// InDirectory returns the paths that were written, added or removed in a directory.
func (c Comparison) InDirectory(dir string) ([]string, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	s := &search{Comparison: c, seen: map[string]bool{}}
	return s.finish(s.walk(root, top, new(int)))
}

// InArchive is InDirectory for a tar archive of the directory.
func (c Comparison) InArchive(archive io.Reader) ([]string, error) {
	s := &search{Comparison: c, seen: map[string]bool{}}
	return s.finish(s.read(tar.NewReader(archive)))
}

// walk searches a directory. added counts for PerDirectory. All levels below a task's directory share it.
func (s *search) walk(root *os.Root, dir string, added *int) error {
	entries, err := readDirectory(root, dir)
	if errors.Is(err, fs.ErrNotExist) && dir != top { // a running task has removed it
		return nil
	} else if err != nil {
		return err
	}
	for _, child := range entries {
		name := path.Join(dir, child.Name())
		below := new(int)
		if s.Seeded[name].Kind == "" && s.Offered[name].Kind == "" {
			*added++
			if s.PerDirectory > 0 && *added > s.PerDirectory {
				continue
			}
			if s.Seeded[dir].Kind == "" && dir != top {
				below = added
			}
		}
		found, err := stat(root, name)
		if err != nil {
			return err
		}
		if err := s.visit(name, found, func() (string, error) { return hashFile(root, name) }); err != nil {
			return err
		}
		if found.Kind == Directory {
			if err := s.walk(root, name, below); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *search) read(r *tar.Reader) error {
	for {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		found, hashOf := projectfiles.EntryOf(h), func() (string, error) { return projectfiles.Hash(r) }
		if h.Typeflag == tar.TypeLink { // if its first name has other content, that is a change already
			first := s.Seeded[projectfiles.CleanName(h.Linkname)]
			found, hashOf = Entry{Kind: File, Size: first.Size}, func() (string, error) { return first.Hash, nil }
		}
		if err := s.visit(projectfiles.CleanName(h.Name), found, hashOf); err != nil {
			return err
		}
	}
}

// visit compares one entry with the seed. hashOf hashes its content, if it is a file.
func (s *search) visit(name string, found Entry, hashOf func() (string, error)) (err error) {
	if name == top || found.Kind == "" {
		return nil
	}
	s.seen[name] = true
	seeded, wasSeeded := s.Seeded[name]
	isIgnored := s.OnlyFiles && found.Kind == Directory
	if !wasSeeded && (isIgnored || s.isMountPoint(name, found)) {
		return nil
	}
	mayBe := func(e Entry) bool { return found.Kind == File && e.Kind == File && found.Size == e.Size }
	if mayBe(seeded) && !s.Thorough && found.Modified == seeded.Modified {
		return nil
	}
	if mayBe(seeded) || mayBe(s.Offered[name]) || s.isCompared(found, wasSeeded) {
		if found.Hash, err = hashOf(); err != nil {
			return err
		}
	}
	if found.SameContent(seeded) {
		return nil
	}
	return s.add(name, found)
}

// isCompared reports whether a changed file gets a hash. A deploy compares it with the checkout's, which the user may
// have made the same.
func (s *search) isCompared(found Entry, wasSeeded bool) bool {
	if s.Found == nil || found.Kind != File || found.Size > maxCompared {
		return false
	}
	if wasSeeded {
		return true
	}

	const leastCost = 4096 // of opening a file
	s.addedBytes += max(found.Size, leastCost)
	return s.addedBytes <= maxAddedCompared
}

func (s *search) isMountPoint(name string, found Entry) bool {
	if found.Kind == File {
		return found.Size == 0 && slices.Contains(s.MountPoints, name)
	}
	return found.Kind == Directory && slices.ContainsFunc(s.MountPoints, func(point string) bool {
		return point == name || strings.HasPrefix(point, name+"/")
	})
}

func (s *search) add(name string, found Entry) error {
	if s.Found != nil {
		s.Found[name] = found
	}
	s.changed = append(s.changed, name)
	if len(s.changed) >= s.Limit {
		return errEnough
	}
	return nil
}

// finish adds the removed paths to a search that has ended with err.
func (s *search) finish(err error) ([]string, error) {
	for _, name := range s.Seeded.Names() {
		if err == nil && !s.seen[name] {
			err = s.add(name, Entry{})
		}
	}
	if err != nil && !errors.Is(err, errEnough) {
		return nil, err
	}
	slices.Sort(s.changed)
	return s.changed, nil
}

// readDirectory lists a directory. It does not wait if a task has just put a pipe in its place.
func readDirectory(root *os.Root, name string) ([]fs.DirEntry, error) {
	dir, err := root.OpenFile(name, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return dir.ReadDir(-1)
}

// stat returns an entry without the hash of a file, or the zero Entry if there is none.
func stat(root *os.Root, name string) (Entry, error) {
	info, err := root.Lstat(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return Entry{}, nil
	case err != nil:
		return Entry{}, err
	case info.IsDir():
		return Entry{Kind: Directory, Mode: info.Mode().Perm()}, nil
	case info.Mode().IsRegular():
		return Entry{Kind: File, Size: info.Size(), Modified: info.ModTime().Unix(), Mode: info.Mode().Perm()}, nil
	case info.Mode()&fs.ModeSymlink != 0:
		target, err := root.Readlink(name)
		return projectfiles.LinkTo(target), err
	}
	return Entry{}, nil
}

func hashFile(root *os.Root, name string) (string, error) {
	f, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return "", err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return "", err
	}
	if !info.Mode().IsRegular() {
		return "", fmt.Errorf("%s is no longer a file", name)
	}
	return projectfiles.Hash(f)
}
