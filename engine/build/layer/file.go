package layer

import (
	"archive/tar"
	"context"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/erofs/go-erofs"
	"golang.org/x/sys/unix"
)

const (
	maxFollows = 40 // symbolic links in a path
	// capabilityRecord is the only extended attribute that layers have, also those of BuildKit.
	capabilityRecord = "SCHILY.xattr.security.capability"
)

// file is a file, directory, link or device in a tree.
type file struct {
	kind         byte // as in tar; never a hard link
	mode         int64
	uid, gid     int
	major, minor int64
	time         int64 // in seconds, as in layers
	target       string
	content      *content // of a regular file; hard links share it
	children     map[string]*file
	// implied: a directory that is only on the way to other files. It does not change one that exists.
	implied bool
	// changed is set if the file belongs in the layer. source numbers the source that it was copied from: hard links
	// are kept only within one source.
	changed bool
	source  int
	// image has the children of a directory that have not been looked up yet, below path.
	image *image
	path  string
}

// content is the data of a regular file: in a spool, or in an image.
type content struct {
	size         int64
	capabilities string
	spool        *spool
	offset       int64
	sum          [32]byte
	image        *image
	path         string
}

// image is a file system whose files become a tree as they are needed.
type image struct {
	fs.FS
	linked map[any]*content
}

// stage is the part of the result of imagestore.Steps.Files that fs.FS lacks.
type stage interface {
	Inode(name string) (any, error)
	Capabilities(ctx context.Context, name string) (string, error)
}

func newDirectory() *file {
	return &file{kind: tar.TypeDir, mode: 0o755, children: map[string]*file{}, implied: true}
}

// rootOf returns the tree of a file system. Nil is an empty one.
func rootOf(files fs.FS) *file {
	if c, ok := files.(*Context); ok {
		return c.root
	}
	root := newDirectory()
	if files != nil {
		root.image, root.path = &image{FS: files, linked: map[any]*content{}}, "."
	}
	return root
}

// fileOf returns what a header describes, without content.
func fileOf(h *tar.Header) *file {
	f := &file{kind: h.Typeflag, mode: h.Mode & 0o7777, uid: h.Uid, gid: h.Gid, time: max(0, h.ModTime.Unix())}
	switch f.kind {
	case tar.TypeDir:
		f.children = map[string]*file{}
	case tar.TypeSymlink:
		f.mode, f.target = 0o777, strings.Clone(h.Linkname)
	case tar.TypeChar, tar.TypeBlock:
		f.major, f.minor = h.Devmajor, h.Devminor
	}
	return f
}

func (f *file) header(name string) *tar.Header {
	h := &tar.Header{
		Typeflag: f.kind, Name: name, Mode: f.mode, Uid: f.uid, Gid: f.gid, ModTime: time.Unix(f.time, 0),
		Linkname: f.target, Devmajor: f.major, Devminor: f.minor,
	}
	if f.content != nil {
		h.Size = f.content.size
	}
	return h
}

func (f *file) isDir() bool { return f.kind == tar.TypeDir }

// permissions returns a mode without its type, as in tar.
func permissions(m fs.FileMode) int64 {
	bits := int64(m.Perm())
	for i, special := range []fs.FileMode{fs.ModeSticky, fs.ModeSetgid, fs.ModeSetuid} {
		if m&special != 0 {
			bits |= 0o1000 << i
		}
	}
	return bits
}

// file returns the file at a path that has no symbolic links.
func (i *image) file(name string, info fs.FileInfo) (*file, error) {
	h, err := tar.FileInfoHeader(info, "")
	if err == nil && h.Typeflag == tar.TypeSymlink {
		h.Linkname, err = fs.ReadLink(i.FS, name)
	}
	if err != nil {
		return nil, err
	}
	st, ok := info.Sys().(*erofs.Stat)
	if ok {
		h.Mode, h.Uid, h.Gid = permissions(st.Mode), int(st.UID), int(st.GID)
		h.Devmajor = int64(unix.Major(uint64(st.Rdev)))
		h.Devminor = int64(unix.Minor(uint64(st.Rdev)))
	}
	f := fileOf(h)
	switch f.kind {
	case tar.TypeDir:
		f.image, f.path = i, name
	case tar.TypeReg:
		f.content = &content{size: h.Size, image: i, path: name}
		if s, has := i.FS.(stage); has && ok && st.Nlink > 1 {
			inode, err := s.Inode(name)
			if err != nil {
				return nil, err
			}
			if i.linked[inode] == nil {
				i.linked[inode] = f.content
			}
			f.content = i.linked[inode]
		}
	}
	return f, nil
}

// child returns a file in a directory, or nil.
func (f *file) child(name string) (*file, error) {
	if c := f.children[name]; c != nil || f.image == nil {
		return c, nil
	}
	full := path.Join(f.path, name)
	info, err := fs.Lstat(f.image.FS, full)
	if isMissing(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	c, err := f.image.file(full, info)
	if err == nil {
		f.children[name] = c
	}
	return c, err
}

// names returns the names of all children, sorted. It first loads those that are still only in the image.
func (f *file) names() ([]string, error) {
	if f.image != nil {
		list, err := fs.ReadDir(f.image.FS, f.path)
		if err != nil {
			return nil, err
		}
		for _, e := range list {
			info, err := e.Info()
			if err == nil && f.children[e.Name()] == nil {
				f.children[e.Name()], err = f.image.file(path.Join(f.path, e.Name()), info)
			}
			if err != nil {
				return nil, err
			}
		}
		f.image = nil
	}
	return slices.Sorted(maps.Keys(f.children)), nil
}

// place is a path without symbolic links.
type place struct {
	files   []*file  // those that exist, from the root on
	names   []string // of files[1:]
	missing []string // the rest of the path
}

// file returns what is at the place, or nil.
func (p place) file() *file {
	if len(p.missing) > 0 {
		return nil
	}
	return p.files[len(p.files)-1]
}

// parent returns the place of the directory, and the name in it. The place must not be the root.
func (p place) parent() (place, string) {
	if n := len(p.missing) - 1; n >= 0 {
		return place{p.files, p.names, p.missing[:n]}, p.missing[n]
	}
	n := len(p.names) - 1
	return place{files: p.files[:n+1], names: p.names[:n]}, p.names[n]
}

func (p place) String() string { return "/" + strings.Join(slices.Concat(p.names, p.missing), "/") }

// resolve follows a path below a root, and all symbolic links in it. As in a container, the root is its own parent.
func (f *file) resolve(name string) (place, error) {
	p := place{files: []*file{f}}
	for rest, follows := strings.Split(name, "/"), 0; len(rest) > 0; {
		part, at := rest[0], p.file()
		rest = rest[1:]
		switch {
		case part == "" || part == ".":
		case part == "..":
			if at != f {
				p, _ = p.parent()
			}
		case at == nil:
			p.missing = append(p.missing, part)
		case !at.isDir():
			return p, fmt.Errorf("%.200q is %w", p, syscall.ENOTDIR)
		default:
			next, err := at.child(part)
			switch {
			case err != nil:
				return p, err
			case next == nil:
				p.missing = append(p.missing, part)
			case next.kind != tar.TypeSymlink:
				p.files = append(p.files, next)
				p.names = append(p.names, part)
			case follows == maxFollows:
				return p, fmt.Errorf("%.200q: %w", name, syscall.ELOOP)
			default:
				follows++
				if path.IsAbs(next.target) {
					p = place{files: []*file{f}}
				}
				rest = append(strings.Split(next.target, "/"), rest...)
			}
		}
	}
	return p, nil
}

// find returns the file at a path.
func (f *file) find(name string) (*file, error) {
	p, err := f.resolve(name)
	if err == nil && p.file() == nil {
		err = fmt.Errorf("%.200q: %w", name, fs.ErrNotExist)
	}
	return p.file(), err
}

func (c *content) open() (io.ReadCloser, error) {
	if c.image != nil {
		return c.image.Open(c.path)
	}
	return io.NopCloser(io.NewSectionReader(c.spool.data, c.offset, c.size)), nil
}

// copyTo writes the content, and stops when the context ends.
func (c *content) copyTo(ctx context.Context, w io.Writer, buffer []byte) error {
	if c.size == 0 {
		return nil
	}
	r, err := c.open()
	if err != nil {
		return err
	}
	defer r.Close()
	_, err = io.CopyBuffer(w, contextReader{ctx, r}, buffer)
	return err
}

// capabilities returns the file's security.capability attribute, or "".
func (f *file) capabilities(ctx context.Context) (string, error) {
	if f.content == nil {
		return "", nil
	}
	if i := f.content.image; i != nil {
		if s, ok := i.FS.(stage); ok {
			return s.Capabilities(ctx, f.content.path)
		}
	}
	return f.content.capabilities, nil
}

// contextReader ends with its context.
type contextReader struct {
	ctx context.Context
	r   io.Reader
}

func (c contextReader) Read(b []byte) (int, error) {
	if err := context.Cause(c.ctx); err != nil {
		return 0, err
	}
	return c.r.Read(b)
}
