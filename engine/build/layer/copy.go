package layer

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os/exec"
	"path"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/moby/go-archive/compression"
	"github.com/moby/sys/user"
	mode "github.com/tonistiigi/dchapes-mode"
)

// Copy is a COPY or an ADD whose variables have been expanded.
type Copy struct {
	Sources []Source
	// Dest is an absolute path. With a slash at its end, it is a directory.
	Dest string
	// Chown is USER or USER:GROUP, by names of the image or by numbers. Chmod is octal or symbolic. Without them,
	// files keep their own.
	Chown, Chmod  string
	Link, Parents bool
	Exclude       []string
}

// copying is a Copy under way.
type copying struct {
	root     *file // of the image
	chown    bool
	uid, gid int
	chmod    func(*file) int64 // or nil
	dirMode  int64             // of missing directories
	source   int
	archives *spool // holds all unpacked archives, so that they share its limits
}

// Write writes the layer that the copy adds to the files of an image, or to none if onto is nil. Without sources, it
// makes the directory Dest.
func (c Copy) Write(ctx context.Context, w io.Writer, onto fs.FS) error {
	p := &copying{root: rootOf(onto), dirMode: 0o755}
	defer func() {
		if p.archives != nil {
			_ = p.archives.file.Close()
		}
	}()
	if err := errors.Join(p.setOwner(c.Chown), p.setMode(c.Chmod)); err != nil {
		return err
	}
	if c.Link && c.Chmod == "" { // BuildKit makes an ordinary copy with both
		p.root = newDirectory()
	}
	if len(c.Sources) == 0 {
		if _, err := p.directory(c.Dest, p.dirMode, 0); err != nil {
			return err
		}
	}
	for _, s := range c.Sources {
		list, err := c.matches(s)
		for i := 0; i < len(list) && err == nil; i++ {
			err = p.add(ctx, list[i], s.Extract, c.Dest)
		}
		if err != nil {
			return err
		}
	}
	out := newWriter(tar.NewWriter(w))
	if err := out.children(ctx, p.root, ""); err != nil {
		return err
	}
	return out.Close()
}

// WriteTree adds a file, or a directory with all that is in it, to an archive under another name.
func WriteTree(ctx context.Context, w *tar.Writer, files fs.FS, name, as string) error {
	top, err := rootOf(files).find(name)
	if err != nil {
		return err
	}
	out := newWriter(w)
	return top.walk(ctx, as, func(name string, f *file) error { return out.file(ctx, f, name) })
}

// Header describes the file at a path. It follows symbolic links.
func Header(files fs.FS, name string) (*tar.Header, error) {
	f, err := rootOf(files).find(name)
	if err != nil {
		return nil, err
	}
	return f.header(name), nil
}

// CheckMode returns an error if a value of --chmod is invalid.
func CheckMode(chmod string) error { return new(copying).setMode(chmod) }

func (p *copying) setMode(chmod string) error {
	if chmod == "" {
		return nil
	}
	if bits, err := strconv.ParseUint(chmod, 8, 12); err == nil {
		p.chmod, p.dirMode = func(*file) int64 { return int64(bits) }, int64(bits)&0o777
		return nil
	}
	set, err := mode.ParseWithUmask(chmod, 0)
	isNumeric := chmod[0] >= '0' && chmod[0] <= '9'
	if err != nil || isNumeric {
		return fmt.Errorf("--chmod=%.50s is neither an octal number up to 7777 nor like u+x,go=r", chmod)
	}
	p.chmod = func(f *file) int64 { return permissions(set.Apply(f.header("").FileInfo().Mode())) }
	return nil
}

func (p *copying) setOwner(chown string) (err error) {
	p.chown = chown != ""
	if !p.chown {
		return nil
	}
	name, group, hasGroup := strings.Cut(chown, ":")
	p.uid, p.gid, err = p.lookUp("/etc/passwd", name, func(r io.Reader) (int, int, bool) {
		users, _ := user.ParsePasswdFilter(r, func(u user.User) bool { return u.Name == name })
		if len(users) == 0 {
			return 0, 0, false
		}
		return users[0].Uid, users[0].Gid, true
	})
	if err == nil && hasGroup && group != "" {
		_, p.gid, err = p.lookUp("/etc/group", group, func(r io.Reader) (int, int, bool) {
			groups, _ := user.ParseGroupFilter(r, func(g user.Group) bool { return g.Name == group })
			if len(groups) == 0 {
				return 0, 0, false
			}
			return 0, groups[0].Gid, true
		})
	}
	return err
}

// maxUsers is how many bytes of /etc/passwd and /etc/group are read.
const maxUsers = 16 << 20

// lookUp returns the IDs for a number, or for a name in a file of the image.
func (p *copying) lookUp(list, name string, search func(io.Reader) (int, int, bool)) (uid, gid int, err error) {
	if id, err := strconv.ParseUint(name, 10, 31); err == nil || name == "root" || name == "" {
		return int(id), int(id), nil
	}
	f, err := p.root.find(list)
	if err != nil && !isMissing(err) {
		return 0, 0, err
	}
	if err == nil && f.content != nil {
		r, err := f.content.open()
		if err != nil {
			return 0, 0, err
		}
		defer r.Close()
		if uid, gid, ok := search(io.LimitReader(r, maxUsers)); ok {
			return uid, gid, nil
		}
	}
	return 0, 0, fmt.Errorf("the image has no %.100q in %s: add it in an earlier step, or use a number", name, list)
}

// add copies a match to the destination.
func (p *copying) add(ctx context.Context, m match, extract bool, dest string) error {
	p.source++
	if extract && m.content != nil && m.content.spool != nil {
		if root, err := p.unpack(ctx, m.content); err != nil {
			return fmt.Errorf("unpack %.200q: %w", m.name, err)
		} else if root != nil {
			return p.mergeInto(dest, root, 0o755, true)
		}
	}
	if m.isDir() {
		return p.mergeInto(dest, m.file, p.dirMode, false)
	}
	at, err := p.root.resolve(path.Clean(dest))
	if err != nil {
		return err
	}
	name := m.name
	if f := at.file(); !strings.HasSuffix(dest, "/") && (f == nil || !f.isDir()) {
		at, name = at.parent()
	}
	dir, err := p.directory(at.String(), p.dirMode, m.time)
	if err != nil {
		return err
	}
	dir.touch()
	return p.merge(dir, name, m.file, false)
}

// unpack returns the tree of an archive, or nil if the content is none.
func (p *copying) unpack(ctx context.Context, c *content) (*file, error) {
	open := func() io.Reader { return io.NewSectionReader(c.spool.data, c.offset, c.size) }
	plain, err := compression.DecompressStream(open())
	if errors.Is(err, exec.ErrNotFound) {
		return nil, errors.New("it is compressed with xz, which this node lacks: install xz there, or use gzip")
	}
	if err != nil {
		return nil, nil
	}
	_, err = tar.NewReader(plain).Next()
	_ = plain.Close()
	if err != nil {
		return nil, nil
	}
	if p.archives == nil {
		if p.archives, err = newSpool(c.spool.dir, maxAdded); err != nil {
			return nil, err
		}
	}
	s, root := p.archives, newDirectory()
	return root, s.read(ctx, open(), func(h *tar.Header, r io.Reader) error { return s.insert(root, h, r) })
}

// touch marks every file on the path to a place as changed, so that it is written to the layer.
func (p place) touch() {
	for _, f := range p.files {
		f.changed = true
	}
}

// directory returns the place of a directory of the image, after making what is missing of it.
func (p *copying) directory(name string, mode, time int64) (place, error) {
	at, err := p.root.resolve(path.Clean(name))
	if err != nil {
		return at, err
	}
	for len(at.missing) > 0 {
		parent, dir := at.files[len(at.files)-1], newDirectory()
		dir.mode, dir.time, dir.uid, dir.gid = mode, time, p.uid, p.gid
		if parent.mode&syscall.S_ISGID != 0 { // as mkdir does
			dir.mode |= syscall.S_ISGID
			if !p.chown {
				dir.gid = parent.gid
			}
		}
		parent.children[at.missing[0]] = dir
		at = place{append(at.files, dir), append(at.names, at.missing[0]), at.missing[1:]}
		at.touch()
	}
	if !at.file().isDir() {
		return at, fmt.Errorf("%.200q in the image is %w", at, syscall.ENOTDIR)
	}
	return at, nil
}

// mergeInto copies what is in a directory into one of the image, which keeps its owner and mode.
func (p *copying) mergeInto(dest string, from *file, mode int64, archive bool) error {
	dir, err := p.directory(dest, mode, from.time)
	if err != nil {
		return err
	}
	if from.time != 0 && !archive {
		dir.file().time = from.time
	}
	return p.mergeChildren(dir, from, archive)
}

func (p *copying) mergeChildren(dir place, from *file, archive bool) error {
	names, err := from.names()
	if len(names) > 0 {
		dir.touch()
	}
	for i := 0; i < len(names) && err == nil; i++ {
		err = p.merge(dir, names[i], from.children[names[i]], archive)
	}
	return err
}

// merge copies a file or a tree to a name in a directory. The files of an archive replace anything and keep their
// modes.
func (p *copying) merge(dir place, name string, from *file, archive bool) error {
	old, err := dir.file().child(name)
	if err != nil {
		return err
	}
	switch {
	case old == nil:
	case from.implied && (old.isDir() || old.kind == tar.TypeSymlink):
		at, err := p.directory(path.Join(dir.String(), name), p.dirMode, from.time)
		if err != nil {
			return err
		}
		return p.mergeChildren(at, from, archive)
	case archive:
	case old.isDir() && !from.isDir():
		return fmt.Errorf("%.200q is a directory in the image, which a file cannot replace",
			path.Join(dir.String(), name))
	case !old.isDir() && from.isDir():
		return fmt.Errorf("%.200q is a file or a link in the image, which a directory cannot replace",
			path.Join(dir.String(), name))
	}
	f := *from
	f.changed = true
	f.source = p.source
	f.image = nil
	if p.chown && !(archive && f.implied) {
		f.uid, f.gid = p.uid, p.gid
	}
	if p.chmod != nil && !archive && f.kind != tar.TypeSymlink {
		f.mode = p.chmod(from)
	}
	dir.file().children[name] = &f
	if !f.isDir() {
		return nil
	}
	f.children = map[string]*file{}
	if old != nil && old.isDir() {
		f.children, f.image, f.path = old.children, old.image, old.path
	}
	below := place{files: append(slices.Clip(dir.files), &f), names: append(slices.Clip(dir.names), name)}
	return p.mergeChildren(below, from, archive)
}

// link identifies a file in a layer. Names with the same link are written as hard links.
type link struct {
	content *content
	source  int
}

// writer writes the changed files of a tree.
type writer struct {
	*tar.Writer
	first  map[link]string
	buffer []byte
}

func newWriter(w *tar.Writer) *writer {
	return &writer{Writer: w, first: map[link]string{}, buffer: make([]byte, 128<<10)}
}

func (w *writer) children(ctx context.Context, dir *file, prefix string) error {
	for _, name := range slices.Sorted(maps.Keys(dir.children)) {
		f := dir.children[name]
		if !f.changed {
			continue
		}
		if strings.HasPrefix(name, ".wh.") {
			return fmt.Errorf("%.200q: no image can have this name: in a layer, .wh. marks a deletion", "/"+prefix+name)
		}
		name = prefix + name
		if f.isDir() {
			name += "/"
		}
		if err := w.file(ctx, f, name); err != nil {
			return fmt.Errorf("%.200q: %w", "/"+name, err)
		}
		if err := w.children(ctx, f, name); err != nil {
			return err
		}
	}
	return nil
}

func (w *writer) file(ctx context.Context, f *file, name string) error {
	h, id := f.header(name), link{f.content, f.source}
	if f.content == nil {
		return w.WriteHeader(h)
	}
	capabilities, err := f.capabilities(ctx)
	if err != nil {
		return err
	}
	if capabilities != "" {
		h.PAXRecords = map[string]string{capabilityRecord: capabilities}
	}
	if first, ok := w.first[id]; ok {
		h.Typeflag, h.Linkname, h.Size = tar.TypeLink, first, 0
		return w.WriteHeader(h)
	}
	w.first[id] = name
	if err := w.WriteHeader(h); err != nil {
		return err
	}
	return f.content.copyTo(ctx, w.Writer, w.buffer)
}
