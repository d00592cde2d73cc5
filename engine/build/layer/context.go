package layer

import (
	"archive/tar"
	"bufio"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"
	"syscall"

	"github.com/docker/go-units"
	"github.com/moby/go-archive/compression"
	"golang.org/x/sys/unix"
)

// Limits for all contexts of a build together, for all archives that one ADD unpacks, and for a download.
const (
	maxContext = 2 << 30  // bytes of content
	maxAdded   = 16 << 30 // the same for ADD
	maxEntries = 500_000
	maxText    = 128 << 20 // bytes of paths and of links' targets, which are in memory
	maxName    = 255
	maxPath    = 4095
)

// reserve is the disk space that a spool leaves free. It checks the disk again after writing half that much.
const reserve = 128 << 20

// spool has the contents of files one after the other, in a file without a name.
type spool struct {
	dir  string
	data io.ReaderAt
	file *os.File
	out  *bufio.Writer
	// size is how many bytes have been written, and may not exceed limit. The disk is known to have space until size
	// reaches checked.
	size, limit, checked int64
	entries, text        int
	buffer               []byte
}

func newSpool(dir string, limit int64) (*spool, error) {
	f, err := os.CreateTemp(dir, "")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &spool{
		dir: dir, data: f, file: f, out: bufio.NewWriterSize(f, 128<<10), limit: limit, buffer: make([]byte, 64<<10),
	}, nil
}

func (s *spool) Write(b []byte) (int, error) {
	s.size += int64(len(b))
	if s.size > s.limit {
		return 0, fmt.Errorf("the limit is %s in all", units.BytesSize(float64(s.limit)))
	}
	if s.size > s.checked {
		var disk unix.Statfs_t
		if err := unix.Fstatfs(int(s.file.Fd()), &disk); err != nil {
			return 0, err
		}
		if free := int64(disk.Bavail) * int64(disk.Bsize); free < reserve {
			return 0, fmt.Errorf("the disk of %s has only %s left, and a build must leave %s free: %w", s.dir,
				units.BytesSize(float64(free)), units.BytesSize(reserve), syscall.ENOSPC)
		}
		s.checked = s.size + reserve/2
	}
	return s.out.Write(b)
}

// add appends a content. It can be read after out is flushed.
func (s *spool) add(r io.Reader) (*content, error) {
	c, sum := &content{spool: s, offset: s.size}, sha256.New()
	var err error
	c.size, err = io.CopyBuffer(s, io.TeeReader(r, sum), s.buffer)
	sum.Sum(c.sum[:0])
	return c, err
}

// count accounts for an entry with so many bytes of text.
func (s *spool) count(text int) error {
	s.entries, s.text = s.entries+1, s.text+text
	if s.entries > maxEntries || s.text > maxText {
		return fmt.Errorf("the limit is %d files and directories, with %s of paths", maxEntries,
			units.BytesSize(maxText))
	}
	return nil
}

// read calls add for each entry of an archive, which may be compressed.
func (s *spool) read(ctx context.Context, r io.Reader, add func(*tar.Header, io.Reader) error) error {
	plain, err := compression.DecompressStream(contextReader{ctx, r})
	if err != nil {
		return err
	}
	defer plain.Close()
	for in := tar.NewReader(contextReader{ctx, plain}); ; {
		h, err := in.Next()
		if errors.Is(err, io.EOF) {
			// A checksum follows the archive's padding.
			_, err = io.Copy(io.Discard, io.LimitReader(plain, 1<<20))
			return errors.Join(err, s.out.Flush())
		}
		if err != nil {
			return err
		}
		if err = s.count(len(h.Name) + len(h.Linkname) + len(h.PAXRecords[capabilityRecord])); err == nil {
			err = add(h, in)
		}
		if err != nil {
			return fmt.Errorf("%.200q: %w", h.Name, err)
		}
	}
}

// insert adds an entry of an archive to a tree. It replaces an earlier one.
func (s *spool) insert(root *file, h *tar.Header, r io.Reader) error {
	name := path.Clean(strings.TrimLeft(h.Name, "/"))
	switch {
	case h.Typeflag == tar.TypeXGlobalHeader:
		return nil
	case name == ".":
		root.time = fileOf(h).time
		return nil
	case name == ".." || strings.HasPrefix(name, "../"):
		return errors.New("the path leads out of the archive")
	case len(name) > maxPath || len(h.Linkname) > maxPath || len(path.Base(name)) > maxName:
		return syscall.ENAMETOOLONG
	}
	f, err := s.entry(root, h, r)
	if err != nil {
		return err
	}
	p, err := root.resolve(path.Dir(name))
	if err != nil {
		return err
	}
	dir := p.files[len(p.files)-1]
	if !dir.isDir() {
		return fmt.Errorf("%.200q is %w", p, syscall.ENOTDIR)
	}
	if len(p.String()) > maxPath { // by symbolic links
		return syscall.ENAMETOOLONG
	}
	for _, part := range p.missing {
		if err := s.count(len(part)); err != nil {
			return err
		}
		next := newDirectory()
		dir.children[strings.Clone(part)], next.time = next, f.time
		dir = next
	}
	name = strings.Clone(path.Base(name))
	if old := dir.children[name]; old != nil && old.isDir() && f.isDir() {
		f.children = old.children
	}
	dir.children[name] = f
	return nil
}

func (s *spool) entry(root *file, h *tar.Header, r io.Reader) (f *file, err error) {
	f = fileOf(h)
	switch f.kind {
	case tar.TypeDir, tar.TypeSymlink, tar.TypeChar, tar.TypeBlock, tar.TypeFifo:
		return f, nil
	case tar.TypeReg, tar.TypeGNUSparse:
		f.kind = tar.TypeReg
		f.content, err = s.add(r)
		f.content.capabilities = strings.Clone(h.PAXRecords[capabilityRecord])
		return f, err
	case tar.TypeLink:
		name := path.Join("/", h.Linkname)
		if dir, err := root.find(path.Dir(name)); err == nil {
			if first := dir.children[path.Base(name)]; first != nil && !first.isDir() {
				return new(*first), nil
			}
		}
		return nil, fmt.Errorf("a hard link to %.200q, which is no earlier file of the archive", h.Linkname)
	}
	return nil, fmt.Errorf("a file of unknown type %q", f.kind)
}

// Context has the files that a client has sent for a build. They belong to root.
type Context struct {
	root  *file
	spool *spool
}

// ReadContexts reads an archive, which may be compressed, and keeps its contents in the directory dir. route names the
// context of each entry, or takes the entry for itself. The context "" is always in the result.
func ReadContexts(
	ctx context.Context, r io.Reader, dir string,
	route func(h *tar.Header, content io.Reader) (name string, taken bool, err error),
) (map[string]*Context, error) {
	s, err := newSpool(dir, maxContext)
	if err != nil {
		return nil, fmt.Errorf("keep the build's context: %w", err)
	}
	all := map[string]*Context{"": {newDirectory(), s}}
	err = s.read(ctx, r, func(h *tar.Header, r io.Reader) error {
		name, taken, err := route(h, r)
		if taken || err != nil {
			return err
		}
		if all[name] == nil {
			all[name] = &Context{newDirectory(), s}
			s.text += len(name)
		}
		h.Uid, h.Gid = 0, 0
		return s.insert(all[name].root, h, r)
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("read the build's context: %w", err), s.file.Close())
	}
	return all, nil
}

// Close frees the disk space. It ends all contexts that were read with this one, and may be called for each.
func (c *Context) Close() error {
	_ = c.spool.file.Close() // nothing is kept
	return nil
}

// Ignore removes the files that the patterns of a .dockerignore exclude.
func (c *Context) Ignore(patterns []string) error {
	f, err := newFilter("", patterns)
	if err == nil {
		c.root, err = f.apply(c.root, "")
	}
	return err
}

// Open implements fs.FS, for regular files and Stat. It follows symbolic links within the context.
func (c *Context) Open(name string) (fs.File, error) {
	f, err := c.root.find(name)
	if err != nil {
		return nil, err
	}
	return f.open(name)
}

func (f *file) open(name string) (fs.File, error) {
	o := opened{info: f.header(name).FileInfo()}
	if f.content == nil {
		return o, nil
	}
	var err error
	o.content, err = f.content.open()
	return o, err
}

type opened struct {
	info    fs.FileInfo
	content io.ReadCloser // of a regular file
}

func (o opened) Stat() (fs.FileInfo, error) { return o.info, nil }

func (o opened) Read(b []byte) (int, error) {
	if o.content == nil {
		return 0, fmt.Errorf("%.200q is no regular file", o.info.Name())
	}
	return o.content.Read(b)
}

func (o opened) Close() error {
	if o.content == nil {
		return nil
	}
	return o.content.Close()
}
