package images

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/erofs/go-erofs"

	containerfiles "github.com/meshswarm/meshswarm/agent/engine/archive"
)

// OpenFiles opens the files of an image for reading, with the owners that the image gives them. root is from RootFS or
// Folders. The result is an fs.ReadLinkFS.
func OpenFiles(root string) (files fs.FS, done func(), err error) {
	list := root
	if isTop(root) {
		list = filepath.Join(root, listFile)
	}
	f, err := os.Open(list)
	if err != nil {
		return nil, nil, err
	}
	if files, err = erofs.Open(f); err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	if list != root {
		files = layered{files.(fs.ReadLinkFS), root}
	}
	return files, func() { _ = f.Close() }, nil
}

func isTop(root string) bool { return strings.HasPrefix(filepath.Base(root), topPrefix) }

// layered has the names and owners of a top layer's listFile, and the contents of the layers' folders.
type layered struct {
	fs.ReadLinkFS
	top string
}

// Open implements fs.FS.
func (l layered) Open(name string) (fs.File, error) {
	f, err := l.ReadLinkFS.Open(name)
	if err != nil {
		return nil, err
	}
	if info, err := f.Stat(); err != nil || info.IsDir() {
		return f, err
	}
	return &layeredFile{File: f, in: l, name: name}, nil
}

// layeredFile opens its content at the first Read.
type layeredFile struct {
	fs.File
	in      layered
	name    string
	content io.ReadCloser
}

func (f *layeredFile) Read(b []byte) (int, error) {
	if f.content == nil {
		if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
			return 0, io.EOF
		}
		name, err := containerfiles.FollowLinks(f.in.ReadLinkFS, "/"+f.name)
		if err != nil {
			return 0, err
		}
		switch file, err := openContent(f.in.top, name); {
		case errors.Is(err, fs.ErrPermission):
			f.content = asOwnersReader(readName, f.in.top, name)
		case err != nil:
			return 0, err
		default:
			f.content = file
		}
	}
	return f.content.Read(b)
}

func (f *layeredFile) Close() error {
	if f.content != nil {
		_ = f.content.Close()
	}
	return f.File.Close()
}

// openContent opens a regular file of an image, in the highest layer that has it. Its path has no symbolic links.
func openContent(top, name string) (*os.File, error) {
	layers, err := layersOf(top)
	if err != nil {
		return nil, err
	}
	for _, l := range layers {
		if f, err := os.OpenInRoot(l, path.Join(treeFiles, name)); !errors.Is(err, fs.ErrNotExist) {
			return f, err
		}
	}
	return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
}

// readContent writes what openContent opens.
func readContent(top, name string, w io.Writer) error {
	f, err := openContent(top, name)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.Copy(w, f)
	return err
}
