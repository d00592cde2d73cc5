package imagestore

import (
	"encoding/gob"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/erofs/go-erofs"

	"github.com/meshswarm/meshswarm/engine/userns"
)

// OpenFiles opens the files of an image for reading, with the owners that the image gives them. root is from RootFS or
// LayerDirs. The result is an fs.ReadLinkFS.
func OpenFiles(root string) (files fs.FS, done func(), err error) {
	if !isTop(root) {
		return openEROFS(root)
	}
	dirs, err := layersOf(root)
	if err != nil {
		return nil, nil, err
	}
	var all layered
	done = func() {
		for _, l := range all {
			l.close()
		}
	}
	for _, dir := range dirs {
		l := &listedLayer{dir: dir}
		if l.list, l.close, err = openEROFS(filepath.Join(dir, listFile)); err != nil {
			done()
			return nil, nil, err
		}
		all = append(all, l)
	}
	return all, done, nil
}

func isTop(root string) bool { return strings.HasPrefix(filepath.Base(root), topPrefix) }

func openEROFS(file string) (files fs.FS, done func(), err error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, nil, err
	}
	if files, err = erofs.Open(f); err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	return files, func() { _ = f.Close() }, nil
}

// listedLayer is the directory of a layer, with its listFile open.
type listedLayer struct {
	dir   string
	list  fs.FS
	close func()
}

// layered merges the lists of layers, the highest first, as an overlay merges their directories.
type layered []*listedLayer

// child looks up a path in l, the layers that make up its parent directory. It returns the layers that make up the path
// (one, or several for a directory), and its FileInfo in the highest of them.
func (l layered) child(name string) (in layered, info fs.FileInfo) {
	for _, layer := range l {
		its, err := fs.Lstat(layer.list, name)
		if err != nil {
			continue
		}
		isWhiteout := its.Mode()&fs.ModeDevice != 0
		isHighest := info == nil && !isWhiteout
		if isHighest || its.IsDir() {
			in = append(in, layer)
			if info == nil {
				info = its
			}
		}
		if !its.IsDir() {
			break
		}
	}
	return in, info
}

// The values of find's follow.
const (
	followLastLink = true
	keepLastLink   = false
)

// find looks a path up. It follows symbolic links within the image, the last one only with follow.
func (l layered) find(name string, follow bool) (*layeredFile, error) {
	root := &layeredFile{path: "."}
	root.in, root.info = l.child(".")
	if root.info == nil || !fs.ValidPath(strings.ToValidUTF8(name, "?")) {
		return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrInvalid}
	}
	way, rest := []*layeredFile{root}, strings.Split(name, "/")
	for follows := 0; len(rest) > 0; {
		at, part := way[len(way)-1], rest[0]
		rest = rest[1:]
		next := &layeredFile{path: path.Join(at.path, part)}
		switch {
		case !at.info.IsDir():
			return nil, &fs.PathError{Op: "open", Path: name, Err: syscall.ENOTDIR}
		case part == "..":
			way = way[:max(1, len(way)-1)]
			continue
		case next.path == at.path:
			continue
		}
		next.in, next.info = at.in.child(next.path)
		if next.info == nil {
			return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
		}
		isLink := next.info.Mode().Type() == fs.ModeSymlink
		stopsHere := len(rest) == 0 && !follow
		if !isLink || stopsHere {
			way = append(way, next)
			continue
		}
		target, err := fs.ReadLink(next.in[0].list, next.path)
		follows++
		if err != nil || follows > maxFollows {
			return nil, &fs.PathError{Op: "open", Path: name, Err: errors.Join(err, syscall.ELOOP)}
		}
		rest = append(strings.Split(target, "/"), rest...)
		if path.IsAbs(target) {
			way = way[:1]
		}
	}
	return way[len(way)-1], nil
}

// Open implements fs.FS.
func (l layered) Open(name string) (fs.File, error) {
	f, err := l.find(name, followLastLink)
	if err != nil {
		return nil, err
	}
	return f, nil
}

// Lstat implements fs.ReadLinkFS.
func (l layered) Lstat(name string) (fs.FileInfo, error) {
	f, err := l.find(name, keepLastLink)
	if err != nil {
		return nil, err
	}
	return f.info, nil
}

// ReadLink implements fs.ReadLinkFS.
func (l layered) ReadLink(name string) (string, error) {
	f, err := l.find(name, keepLastLink)
	if err != nil {
		return "", err
	}
	return fs.ReadLink(f.in[0].list, f.path)
}

// ReadDir implements fs.ReadDirFS.
func (l layered) ReadDir(name string) (all []fs.DirEntry, err error) {
	f, err := l.find(name, followLastLink)
	if err != nil {
		return nil, err
	}
	for _, layer := range f.in {
		list, err := fs.ReadDir(layer.list, f.path)
		if err != nil {
			return nil, err
		}
		all = append(all, list...)
	}
	slices.SortStableFunc(all, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	all = slices.CompactFunc(all, func(a, b fs.DirEntry) bool { return a.Name() == b.Name() })
	return slices.DeleteFunc(all, func(e fs.DirEntry) bool { return e.Type()&fs.ModeDevice != 0 }), nil
}

// layeredFile opens its content at the first Read.
type layeredFile struct {
	in      layered
	path    string // without symbolic links
	info    fs.FileInfo
	content io.ReadCloser
	// closed reads files that this account may not open. If it is nil, Read starts a helper process for this file
	// alone.
	closed *closedFiles
}

func (f *layeredFile) Stat() (fs.FileInfo, error) { return f.info, nil }

func (f *layeredFile) Read(b []byte) (int, error) {
	if !f.info.Mode().IsRegular() {
		return 0, &fs.PathError{Op: "read", Path: f.path, Err: fs.ErrInvalid}
	}
	if f.content == nil {
		dir, name := f.in[0].dir, path.Join(treeFiles, f.path)
		switch file, err := os.OpenInRoot(dir, name); {
		case errors.Is(err, fs.ErrPermission) && f.closed != nil:
			if f.content, err = f.closed.open(closedFile{dir, name, f.info.Size()}); err != nil {
				return 0, err
			}
		case errors.Is(err, fs.ErrPermission):
			f.content = asOwnersReader(readName, dir, name)
		case err != nil:
			return 0, err
		default:
			f.content = file
		}
	}
	return f.content.Read(b)
}

func (f *layeredFile) Close() error {
	if f.content == nil {
		return nil
	}
	return f.content.Close()
}

// readContent writes a file of a layer's directory.
func readContent(dir, name string, w io.Writer) error {
	f, err := os.OpenInRoot(dir, name)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.Copy(w, f)
	return err
}

// closedFiles reads many files, one after the other, through one process that has the rights of their owners.
type closedFiles struct {
	requests *os.File
	encoder  *gob.Encoder
	contents *io.PipeReader
	current  io.LimitedReader
}

// closedFile is a request for a file of a layer's directory.
type closedFile struct {
	Dir, Name string
	Size      int64
}

// open returns the content of a file, which can be read until the next call.
func (c *closedFiles) open(f closedFile) (io.ReadCloser, error) {
	if c.requests == nil {
		in, requests, err := os.Pipe()
		if err != nil {
			return nil, err
		}
		contents, out := io.Pipe()
		c.requests, c.contents = requests, contents
		c.encoder = gob.NewEncoder(requests)
		go func() { out.CloseWithError(errors.Join(asOwners(userns.Available(), in, out, serveName), in.Close())) }()
	}
	if _, err := io.Copy(io.Discard, &c.current); err != nil {
		return nil, err
	}
	c.current = io.LimitedReader{R: c.contents, N: f.Size}
	return io.NopCloser(&c.current), c.encoder.Encode(f)
}

// close ends the process.
func (c *closedFiles) close() {
	if c.requests != nil {
		_ = c.requests.Close()
		_ = c.contents.Close()
	}
}

// serveClosed writes the contents that closedFiles asks for.
func serveClosed(in io.Reader, out io.Writer) error {
	for requests := gob.NewDecoder(in); ; {
		var r closedFile
		if err := requests.Decode(&r); err != nil {
			return err
		}
		f, err := os.OpenInRoot(r.Dir, r.Name)
		if err != nil {
			return err
		}
		_, err = io.CopyN(out, f, r.Size)
		if err := errors.Join(noEOF(err), f.Close()); err != nil {
			return err
		}
	}
}
