package archive

import (
	"archive/tar"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	xattrPrefix    = "SCHILY.xattr."
	capabilityAttr = "security.capability"
	kernelOpaque   = "user.overlay.opaque"
	gVisorOpaque   = "trusted.overlay.opaque"
	whiteoutPrefix = ".wh."
)

// The list of gVisor's changes is in the node's memory, and may take maxUpper bytes. Each file counts as fileCost plus
// the length of its name and link target.
const maxUpper, fileCost = 512 << 20, 350

// Upper is what a container has written: the upper layer of an overlay, by absolute paths. Hard links share a file.
type Upper map[string]*upperFile

type upperFile struct {
	header tar.Header
	// opaque: the directory hides the one below it.
	opaque bool
	// content is nil for a file that is read by its path.
	content *io.SectionReader
}

// Stub is a mount point or a directory above one. The runtime has made or copied it, with this mode and owner.
type Stub struct {
	Path  string `json:"path"`
	Mode  int64  `json:"mode"`
	Owner Owner  `json:"owner"`
	// Covered: something was mounted on it, so the container cannot have changed it.
	Covered bool `json:"covered,omitempty"`
	// Absent: the image lacks it, so removing it changes nothing.
	Absent bool `json:"absent,omitempty"`
}

// NoMode is the mode of a Stub that was removed before the command: a directory in its place is the command's.
const NoMode = -1

// unchanged reports whether a file without children is only there because of the stub.
func (s Stub) unchanged(f *upperFile) bool {
	switch {
	case s.Covered:
		return true
	case f.isWhiteout():
		return s.Absent
	}
	hidesFiles := f.opaque && !s.Absent
	if f.header.Typeflag != tar.TypeDir || hidesFiles {
		return false
	}
	return f.header.Mode == s.Mode && s.Owner == Owner{f.header.Uid, f.header.Gid}
}

func (f *upperFile) isWhiteout() bool {
	return f.header.Typeflag == tar.TypeChar && f.header.Devmajor == 0 && f.header.Devminor == 0
}

// add adds a file without its extended attributes.
func (u Upper) add(name string, h *tar.Header) *upperFile {
	u[name] = &upperFile{header: tar.Header{
		Typeflag: h.Typeflag, Linkname: h.Linkname, Size: h.Size, Mode: h.Mode & 0o7777, Uid: h.Uid, Gid: h.Gid,
		ModTime: h.ModTime.Truncate(time.Second), Devmajor: h.Devmajor, Devminor: h.Devminor,
	}}
	return u[name]
}

// setAttribute notes an extended attribute. As with Docker, a layer only keeps capabilities.
func (f *upperFile) setAttribute(name, value string) {
	if name == kernelOpaque || name == gVisorOpaque {
		f.opaque = value == "y"
	} else if value != "" {
		if len(value) == 24 && value[3] == 3 { // version 3 names the root of a user namespace
			value = value[:3] + "\x02" + value[4:20]
		}
		f.header.PAXRecords = map[string]string{xattrPrefix + name: value}
	}
}

// ReadUpper lists the archive that gVisor writes of its overlay. The file has to stay open.
func ReadUpper(f *os.File) (Upper, error) { return readUpper(f, maxUpper) }

func readUpper(f *os.File, memory int) (Upper, error) {
	u := Upper{}
	for r := tar.NewReader(f); ; {
		h, err := r.Next()
		if err == io.EOF {
			return u, nil
		} else if err != nil {
			return nil, err
		}
		name := path.Join("/", h.Name)
		memory -= fileCost + len(name) + len(h.Linkname)
		if memory < 0 {
			return nil, fmt.Errorf("the step has changed too many files: more than %d", len(u))
		}
		if h.Typeflag == tar.TypeLink {
			u[name] = u[path.Join("/", h.Linkname)]
			if u[name] == nil {
				return nil, fmt.Errorf("%q is a link to nothing", name)
			}
			continue
		}
		at, err := f.Seek(0, io.SeekCurrent)
		if err != nil {
			return nil, err
		}
		file := u.add(name, h)
		file.content = io.NewSectionReader(f, at, h.Size)
		file.setAttribute(capabilityAttr, h.PAXRecords[xattrPrefix+capabilityAttr])
		file.setAttribute(gVisorOpaque, h.PAXRecords[xattrPrefix+gVisorOpaque])
	}
}

// walkUpper lists the root directory, which is the upper one of the kernel's overlay.
func walkUpper() (Upper, error) {
	kinds := map[uint32]byte{
		unix.S_IFREG: tar.TypeReg, unix.S_IFDIR: tar.TypeDir, unix.S_IFLNK: tar.TypeSymlink,
		unix.S_IFIFO: tar.TypeFifo, unix.S_IFCHR: tar.TypeChar, unix.S_IFBLK: tar.TypeBlock,
	}
	u, links := Upper{}, map[uint64]*upperFile{}
	return u, filepath.Walk("/", func(name string, info fs.FileInfo, err error) error {
		if err != nil || info.Mode().Type() == fs.ModeSocket {
			return err
		}
		st := info.Sys().(*syscall.Stat_t)
		if first := links[st.Ino]; first != nil {
			u[name] = first
			return nil
		}
		h := tar.Header{
			Typeflag: kinds[st.Mode&unix.S_IFMT], Mode: int64(st.Mode), Uid: int(st.Uid), Gid: int(st.Gid),
			ModTime: info.ModTime(), Devmajor: int64(unix.Major(st.Rdev)), Devminor: int64(unix.Minor(st.Rdev)),
		}
		if h.Typeflag == tar.TypeReg {
			h.Size = st.Size
		} else if h.Typeflag == tar.TypeSymlink {
			h.Linkname, err = os.Readlink(name)
		}
		f := u.add(name, &h)
		if st.Nlink > 1 && !info.IsDir() {
			links[st.Ino] = f
		}
		attribute := capabilityAttr
		if info.IsDir() {
			attribute = kernelOpaque
		}
		value, unread := getAttribute(name, attribute)
		f.setAttribute(attribute, value)
		return cmp.Or(err, unread)
	})
}

// getAttribute returns an extended attribute of a file, or "" if it has none.
func getAttribute(name, attribute string) (string, error) {
	var value [64]byte
	switch n, err := unix.Lgetxattr(name, attribute, value[:]); err {
	case nil:
		return string(value[:n]), nil
	case unix.ENODATA, unix.EOPNOTSUPP:
		return "", nil
	default:
		return "", fmt.Errorf("read %s of %q: %w", attribute, name, err)
	}
}

// Executables returns the executables' paths, as the input for a Capabilities request. That request is needed because
// gVisor's archive leaves out attributes that are not UTF-8.
func (u Upper) Executables() string {
	var list strings.Builder
	for name, f := range u {
		if f.executable() {
			list.WriteString(name + "\x00")
		}
	}
	return list.String()
}

// capabilities answers a Capabilities request with an archive of headers.
func capabilities(in io.Reader, out io.Writer) error {
	names, err := io.ReadAll(in)
	w := tar.NewWriter(out)
	for name := range strings.FieldsFuncSeq(string(names), func(r rune) bool { return r == 0 }) {
		value, unread := getAttribute(name, capabilityAttr)
		if err = cmp.Or(err, unread); value != "" && err == nil {
			records := map[string]string{xattrPrefix + capabilityAttr: value}
			err = w.WriteHeader(&tar.Header{Name: name, PAXRecords: records})
		}
	}
	return cmp.Or(err, w.Close())
}

// SetCapabilities reads the output of a Capabilities request.
func (u Upper) SetCapabilities(answer io.Reader) error {
	for r := tar.NewReader(answer); ; {
		h, err := r.Next()
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		if f := u[h.Name]; f != nil {
			f.setAttribute(capabilityAttr, h.PAXRecords[xattrPrefix+capabilityAttr])
		}
	}
}

// Inherit calls lower for each executable without file capabilities, and gives it the capabilities that lower returns.
func (u Upper) Inherit(lower func(name string, h tar.Header) (string, error)) error {
	for name, f := range u {
		if f.executable() && f.header.PAXRecords == nil {
			value, err := lower(name, f.header)
			if err != nil {
				return err
			}
			f.setAttribute(capabilityAttr, value)
		}
	}
	return nil
}

func (f *upperFile) executable() bool {
	return f.header.Typeflag == tar.TypeReg && f.header.Mode&0o111 != 0
}

// WriteLayer writes an OCI layer, sorted by path, without the stubs that are empty and unchanged.
func (u Upper) WriteLayer(out io.Writer, stubs []Stub) error {
	children := map[string]int{}
	delete(u, "/")
	for name := range u {
		children[path.Dir(name)]++
	}
	slices.SortFunc(stubs, func(a, b Stub) int { return strings.Compare(b.Path, a.Path) }) // children first
	for _, s := range stubs {
		if f := u[s.Path]; f != nil && children[s.Path] == 0 && s.unchanged(f) {
			delete(u, s.Path)
			children[path.Dir(s.Path)]--
		}
	}
	w, first := tar.NewWriter(out), map[*upperFile]string{}
	for _, name := range slices.Sorted(maps.Keys(u)) {
		f := u[name]
		if first[f] == "" {
			first[f] = name
		}
		if err := f.write(w, name, first[f]); err != nil {
			return fmt.Errorf("add %q to the layer: %w", name, err)
		}
	}
	return w.Close()
}

// write writes the entries for one of a file's names. first is the one that gets the content.
func (f *upperFile) write(w *tar.Writer, name, first string) error {
	h := f.header
	h.Name = name[1:]
	whiteout := func(dir, base string) error {
		return w.WriteHeader(&tar.Header{Name: dir + whiteoutPrefix + base, ModTime: time.Unix(0, 0)})
	}
	switch {
	case strings.HasPrefix(path.Base(name), whiteoutPrefix):
		return errors.New("in an image, a name that begins with .wh. means a deleted file")
	case f.isWhiteout():
		return whiteout(path.Split(h.Name))
	case name != first:
		h.Typeflag, h.Linkname, h.Size = tar.TypeLink, first[1:], 0
	case h.Typeflag == tar.TypeDir:
		h.Name += "/"
	}
	switch err := w.WriteHeader(&h); {
	case err == nil && f.opaque && h.Typeflag == tar.TypeDir:
		return whiteout(h.Name, whiteoutPrefix+".opq")
	case err != nil || h.Size == 0:
		return err
	case f.content != nil:
		_, err = io.Copy(w, f.content)
		return err
	}
	content, err := os.Open(name)
	if err != nil {
		return err
	}
	defer content.Close()
	_, err = io.Copy(w, content)
	return err
}
