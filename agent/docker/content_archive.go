package docker

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"

	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/raft/state"
)

// archiveEntry is a file or directory of a secret with state.ArchiveMode. Its name is "." or a path below that.
type archiveEntry struct {
	name            string
	dir, executable bool
	data            []byte
}

func (e archiveEntry) header(below string) *tar.Header {
	h := &tar.Header{Typeflag: tar.TypeReg, Name: path.Join(below, e.name), Mode: 0o644, Size: int64(len(e.data))}
	if e.dir {
		h.Typeflag = tar.TypeDir
	}
	if e.dir || e.executable {
		h.Mode = 0o755
	}
	return h
}

// unpack reads an archive. It accepts only files and directories, each after its parent.
func unpack(data []byte) (entries []archiveEntry, _ error) {
	isDir, left := map[string]bool{}, int64(len(data))
	for r := tar.NewReader(bytes.NewReader(data)); ; {
		h, err := r.Next()
		if err == io.EOF && len(entries) > 0 {
			return entries, nil
		} else if err != nil {
			return nil, fmt.Errorf("it is no archive: %w", err)
		}
		e := archiveEntry{name: path.Clean(h.Name), dir: h.Typeflag == tar.TypeDir, executable: h.Mode&0o100 != 0}
		_, twice := isDir[e.name]
		left -= max(h.Size, 0) // sparse files are larger than their archive
		switch {
		case !fs.ValidPath(e.name), twice, e.name != "." && !isDir[path.Dir(e.name)],
			!e.dir && h.Typeflag != tar.TypeReg:
			return nil, fmt.Errorf("its entry %q is no file or directory of the archive", h.Name)
		case len(entries) == state.MaxArchiveEntries, left < 0:
			return nil, fmt.Errorf("it has more than %d entries, or sparse files", state.MaxArchiveEntries)
		}
		if e.data, err = io.ReadAll(r); err != nil {
			return nil, fmt.Errorf("it is no archive: %w", err)
		}
		entries, isDir[e.name] = append(entries, e), e.dir
	}
}

// unpackArchives fills the entries of the archives. An engine cannot create the mount points of other mounts in a
// read-only directory, so they become entries, too.
func unpackArchives(files []*contentFile, mounts []mount.Mount) (err error) {
	for _, f := range files {
		if !f.isArchive {
			continue
		}
		if f.entries, err = unpack(f.data); err != nil {
			return fmt.Errorf("%s: %w", f, err)
		}
	}
	for _, f := range files {
		if !f.isDir() {
			continue
		}
		for _, o := range files {
			f.addMountPoint(o.path, o.isDir())
		}
		for _, m := range mounts {
			info, err := os.Stat(m.Source)
			f.addMountPoint(path.Clean(m.Target), m.Type != mount.TypeBind || err != nil || info.IsDir())
		}
	}
	return nil
}

func (f *contentFile) isDir() bool { return len(f.entries) > 0 && f.entries[0].dir }

// addMountPoint adds an empty entry, with its parents, if target is below the directory and missing.
func (f *contentFile) addMountPoint(target string, dir bool) {
	name, below := strings.CutPrefix(target, f.path+"/")
	if !below {
		return
	}
	for _, e := range f.entries {
		if e.name == name {
			return
		}
	}
	f.addMountPoint(path.Dir(target), true)
	f.entries = append(f.entries, archiveEntry{name: name, dir: dir})
}
