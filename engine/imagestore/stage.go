package imagestore

import (
	"archive/tar"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"time"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// Files opens the files of an image for a build: with the owners that the image gives them, and without the mount
// points that the store adds. The result is an fs.ReadLinkFS with Inode and Capabilities, or nil for an empty ID.
func (s Steps) Files(ctx context.Context, id digest.Digest) (files fs.FS, done func(), err error) {
	if id == "" {
		return nil, func() {}, nil
	}
	op := s.begin()
	defer func() {
		if err != nil {
			op.end()
		}
	}()
	e := op.existing(id)
	if e == nil {
		return nil, nil, noSuchImage(id.String())
	}
	m, err := s.manifest(e.Manifest)
	if err != nil {
		return nil, nil, err
	}
	form := s.rootFS
	if s.sharing != nil {
		form = s.convert
	}
	root, err := form(ctx, id)
	if err != nil {
		return nil, nil, err
	}
	all, closeAll, err := OpenFiles(root)
	if err != nil {
		return nil, nil, err
	}
	st := &stage{FS: all, s: s.Store, e: e, m: m, unread: len(m.Layers), capabilities: map[string]string{}}
	return st, func() { st.closed.close(); closeAll(); op.end() }, nil
}

// stage is the result of Files. One goroutine at a time may use it.
type stage struct {
	fs.FS
	s *Store
	e *entry
	m ocispec.Manifest
	// capabilities maps each path in the layers read so far to its file capabilities. unread counts the lowest layers,
	// which have not been read yet.
	capabilities map[string]string
	unread       int
	// dir is the directory of the last file that was opened in shared layers: looking it up is most of the work.
	dir    *layeredFile
	closed closedFiles
}

func isMountPoint(info fs.FileInfo) bool { return info.ModTime().Equal(time.Unix(0, mountPointTime)) }

// Open implements fs.FS. Reading another file may end the content of this one.
func (st *stage) Open(name string) (_ fs.File, err error) {
	all, ok := st.FS.(layered)
	if !ok {
		return st.FS.Open(name)
	}
	if st.dir == nil || st.dir.path != path.Dir(name) {
		if st.dir, err = all.find(path.Dir(name), true); err != nil {
			return nil, err
		}
	}
	f := &layeredFile{path: path.Join(st.dir.path, path.Base(name)), closed: &st.closed}
	f.in, f.info = st.dir.in.child(f.path)
	if f.info == nil || !f.info.Mode().IsRegular() {
		return all.Open(name)
	}
	return f, nil
}

// Lstat implements fs.ReadLinkFS.
func (st *stage) Lstat(name string) (fs.FileInfo, error) {
	info, err := fs.Lstat(st.FS, name)
	if err == nil && isMountPoint(info) {
		return nil, &fs.PathError{Op: "lstat", Path: name, Err: fs.ErrNotExist}
	}
	return info, err
}

// ReadLink implements fs.ReadLinkFS.
func (st *stage) ReadLink(name string) (string, error) { return fs.ReadLink(st.FS, name) }

// ReadDir implements fs.ReadDirFS.
func (st *stage) ReadDir(name string) ([]fs.DirEntry, error) {
	list, err := fs.ReadDir(st.FS, name)
	for i, e := range list {
		info, err := e.Info()
		if err != nil {
			return nil, err
		}
		list[i] = nil
		if !isMountPoint(info) {
			list[i] = fs.FileInfoToDirEntry(info)
		}
	}
	return slices.DeleteFunc(list, func(e fs.DirEntry) bool { return e == nil }), err
}

// Inode returns a value that only the names of one file have in common.
func (st *stage) Inode(name string) (any, error) {
	f, err := st.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	return idOf(f, info.(stored)), nil
}

// Capabilities returns a program's security.capability attribute, or "". EROFS files lack it, so it reads the headers
// of the layers, from the highest down to the one with that file.
func (st *stage) Capabilities(ctx context.Context, name string) (string, error) {
	for {
		if value, ok := st.capabilities[name]; ok || st.unread == 0 {
			return value, nil
		}
		st.unread--
		if err := st.headers(ctx, st.unread, st.note); err != nil {
			return "", err
		}
	}
}

// headers calls use with the archive of a layer, in which the contents of files may be wrong.
func (st *stage) headers(ctx context.Context, layer int, use func(io.Reader) error) error {
	if dirs := st.s.unpacked(st.e); dirs != nil {
		return joined(dirs[layer], func(string) (io.ReadCloser, error) { return unread{}, nil }, use)
	}
	f, err := os.Open(st.s.blob(st.m.Layers[layer].Digest))
	if err != nil {
		return err
	}
	defer f.Close()
	if st.m.Layers[layer].Digest == st.e.Layers[layer] { // not compressed: contents are skipped
		return use(f)
	}
	plain, err := decompress(contextReader{ctx, f})
	if err != nil {
		return err
	}
	defer plain.Close()
	return use(plain)
}

// note adds the paths of a layer that no higher one has.
func (st *stage) note(r io.Reader) error {
	found := map[string]string{}
	for in := tar.NewReader(r); ; {
		h, err := in.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		name, _ := inside(h.Name) // the store has accepted it
		found[name] = h.PAXRecords[capabilityRecord]
		if first, _ := inside(h.Linkname); h.Typeflag == tar.TypeLink {
			found[name] = found[first]
		}
	}
	for name, value := range found {
		if _, ok := st.capabilities[name]; !ok {
			st.capabilities[name] = value
		}
	}
	return nil
}
