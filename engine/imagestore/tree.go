package imagestore

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/docker/go-units"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/usage"
)

// Limits for a root file system: the sum of its files' sizes, and a path's names, symbolic links and depth.
const (
	maxSize    = 256 << 30 // as for copies between nodes
	maxName    = 255
	maxFollows = 40
	maxDepth   = 2048 // of directories
)

// budget is the memory that is left for the list of an image's files, in bytes.
type budget int

// What an entry takes of the budget, not counting its name: fileCost, and for a directory also dirCost.
const (
	fileCost = 200
	dirCost  = 400
)

// newBudget returns a sixteenth of the machine's memory, within bounds: enough for 300,000 to 1,200,000 files.
func newBudget() budget {
	return budget(min(max(usage.OwnMemory(os.DirFS("/")).Total/16, 64<<20), 256<<20))
}

// spend accounts for a file that takes so many bytes besides fileCost.
func (b *budget) spend(bytes int) error {
	*b -= budget(fileCost + bytes)
	if *b < 0 {
		return fmt.Errorf("the image has too many files and directories: their list may take %s of this node's memory",
			units.BytesSize(float64(newBudget())))
	}
	return nil
}

// Names by which a layer removes what lower layers have.
const (
	whiteout       = ".wh."
	whiteoutOpaque = ".wh..wh..opq" // everything in the directory
	whiteoutOther  = ".wh..wh."     // notes of AUFS
)

const capabilityRecord = "SCHILY.xattr." + capabilityAttribute

// maxNamed is how many files a message names.
const maxNamed = 10

// tree is the root file system of an image while its layers are applied, the lowest first.
type tree struct {
	root *inode
	out  *erofsWriter
	// data stores the content of a regular file, and returns inode.block.
	data   func(*tar.Header, io.Reader) (uint32, error)
	files  []*inode // everything with data, whether or not a later layer has replaced it
	layer  int
	memory budget
	size   uint64
	limit  uint64 // for size
	// capabilities holds the file capabilities of programs, and capable the paths of the first few of them.
	capabilities map[*inode]string
	capable      []string
	nsec         uint32 // the time of directories that no layer describes
}

func newTree(out *erofsWriter) *tree {
	return &tree{
		root: &inode{mode: unix.S_IFDIR | 0o755, children: map[string]child{}, place: -1},
		out:  out, limit: maxSize, memory: newBudget(), capabilities: map[*inode]string{},
		data: func(h *tar.Header, r io.Reader) (uint32, error) { return out.data(r, uint64(h.Size)) },
	}
}

// clone returns a tree with the same files, which later layers of this one do not change.
func (t *tree) clone() *tree {
	c := *t
	c.root = t.root.snapshot()
	c.files = slices.Clip(t.files)
	return &c
}

// apply adds the next layer.
func (t *tree) apply(ctx context.Context, r io.Reader) error {
	t.layer++
	for in := tar.NewReader(r); ; {
		h, err := in.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read the layer: %w", noEOF(err))
		}
		if err := t.add(h, contextReader{ctx, in}); err != nil {
			return fmt.Errorf("%.200q: %w", h.Name, err)
		}
	}
}

func (t *tree) add(h *tar.Header, r io.Reader) error {
	if h.Typeflag == tar.TypeXGlobalHeader {
		return nil
	}
	name, err := inside(h.Name)
	if err != nil {
		return err
	}
	dir, base := path.Split(name)
	if err := t.memory.spend(len(base) + len(h.Linkname) + len(h.PAXRecords[capabilityRecord])); err != nil {
		return err
	}
	if name == "." { // as in Docker, the root directory is root's and open to all
		return nil
	}
	if len(base) > maxName+len(whiteout) {
		return fmt.Errorf("the name has more than %d bytes", maxName)
	}
	parent, err := t.makeDir(dir)
	if err != nil {
		return err
	}
	if hidden, ok := strings.CutPrefix(base, whiteout); ok {
		t.whiteout(parent, base, hidden)
		return nil
	}
	i, err := t.inode(h, r)
	if err != nil {
		return err
	}
	if old := parent.children[base]; old.inode != nil && old.isDir() && i.isDir() {
		i.children = old.children
	}
	parent.children[strings.Clone(base)] = child{i, t.layer}
	return nil
}

// whiteout removes what lower layers have, and leaves what this layer has added, in whichever order they come.
func (t *tree) whiteout(parent *inode, base, hidden string) {
	switch {
	case base == whiteoutOpaque:
		for name := range parent.children {
			t.hide(parent, name)
		}
	case strings.HasPrefix(base, whiteoutOther):
	default:
		t.hide(parent, hidden)
	}
}

// hide removes a file or directory, except for what this layer has added.
func (t *tree) hide(parent *inode, name string) {
	c, ok := parent.children[name]
	if !ok {
		return
	}
	for name := range c.children {
		t.hide(c.inode, name)
	}
	if c.layer < t.layer && len(c.children) == 0 {
		delete(parent.children, name)
	}
}

// inode returns what an entry of a layer describes, with its data written.
func (t *tree) inode(h *tar.Header, r io.Reader) (*inode, error) {
	i := &inode{place: -1, layer: uint32(t.layer)}
	i.describe(h)
	switch h.Typeflag {
	case tar.TypeLink:
		return t.linked(h.Linkname)
	case tar.TypeDir:
		i.mode |= unix.S_IFDIR
		i.children = map[string]child{}
		t.memory -= dirCost
	case tar.TypeSymlink:
		if h.Linkname == "" || len(h.Linkname) > maxTarget {
			return nil, fmt.Errorf("a symbolic link to a path of %d bytes", len(h.Linkname))
		}
		i.mode = unix.S_IFLNK | 0o777 // whatever the archive says, like on every file system
		i.target = strings.Clone(h.Linkname)
	case tar.TypeChar, tar.TypeBlock:
		i.mode |= map[byte]uint16{tar.TypeChar: unix.S_IFCHR, tar.TypeBlock: unix.S_IFBLK}[h.Typeflag]
		major, minor := uint32(h.Devmajor), uint32(h.Devminor)
		i.rdev = minor&0xff | major<<8 | minor&^0xff<<12
	case tar.TypeFifo:
		i.mode |= unix.S_IFIFO
	//lint:ignore SA1019 old archives have TypeRegA
	case tar.TypeReg, tar.TypeRegA, tar.TypeGNUSparse:
		i.mode |= unix.S_IFREG
		if t.size+uint64(h.Size) > t.limit {
			return nil, fmt.Errorf("the image's files would have more than %s", units.BytesSize(float64(t.limit)))
		}
		t.size += uint64(h.Size)
		i.size = uint64(h.Size)
		var err error
		if i.block, err = t.data(h, r); err != nil {
			return nil, err
		}
		if i.size > 0 {
			t.files = append(t.files, i)
		}
	default:
		return nil, fmt.Errorf("a file of unknown type %q", h.Typeflag)
	}
	if value := h.PAXRecords[capabilityRecord]; value != "" && i.kind() == unix.S_IFREG {
		t.capabilities[i] = strings.Clone(value)
		if len(t.capable) < maxNamed {
			t.capable = append(t.capable, "/"+path.Clean(strings.TrimLeft(h.Name, "/")))
		}
	}
	return i, nil
}

// describe takes over owner, permissions and time.
func (i *inode) describe(h *tar.Header) {
	i.mode = i.mode&unix.S_IFMT | uint16(h.Mode&0o7777)
	i.uid, i.gid = uint32(h.Uid), uint32(h.Gid)
	if s := h.ModTime.Unix(); s > 0 {
		i.mtime, i.nsec = uint64(s), uint32(h.ModTime.Nanosecond())
	}
}

// linked returns the file that a hard link refers to.
func (t *tree) linked(target string) (*inode, error) {
	name, err := inside(target)
	if err != nil {
		return nil, fmt.Errorf("a link to %.200q: %w", target, err)
	}
	dir, base := path.Split(name)
	parent, err := t.findDir(dir)
	if err != nil {
		return nil, fmt.Errorf("a link to %.200q: %w", target, err)
	}
	to, ok := parent.children[base]
	if !ok || to.isDir() {
		return nil, fmt.Errorf("a link to %.200q, which is no file of the image", target)
	}
	return to.inode, nil
}

var errNoDir = errors.New("there is no such directory")

// findDir returns the directory at a path, or errNoDir.
func (t *tree) findDir(name string) (*inode, error) { return t.resolveDir(name, false) }

// makeDir returns the directory at a path, and first creates what is missing of that path.
func (t *tree) makeDir(name string) (*inode, error) { return t.resolveDir(name, true) }

// resolveDir follows symlinks as a container does: they cannot lead out of the root. With create, it creates the
// missing directories.
func (t *tree) resolveDir(name string, create bool) (*inode, error) {
	way := []*inode{t.root} // the directories down to the current one
	rest := strings.Split(name, "/")
	for follows := 0; len(rest) > 0; {
		part := rest[0]
		rest = rest[1:]
		at := way[len(way)-1]
		switch part {
		case "", ".":
			continue
		case "..":
			way = way[:max(1, len(way)-1)]
			continue
		}
		next := at.children[part].inode
		if next != nil && next.kind() == unix.S_IFLNK {
			follows++
			if follows > maxFollows {
				return nil, errors.New("the symbolic links on the way lead nowhere")
			}
			if strings.HasPrefix(next.target, "/") {
				way = way[:1]
			}
			rest = append(strings.Split(next.target, "/"), rest...)
			continue
		}
		if next == nil || !next.isDir() {
			if !create {
				return nil, errNoDir
			}
			if len(part) > maxName {
				return nil, fmt.Errorf("a directory's name has more than %d bytes", maxName)
			}
			if err := t.memory.spend(dirCost + len(part)); err != nil {
				return nil, err
			}
			next = &inode{mode: unix.S_IFDIR | 0o755, children: map[string]child{}, place: -1, nsec: t.nsec}
			at.children[strings.Clone(part)] = child{next, t.layer}
		}
		way = append(way, next)
		if len(way) > maxDepth {
			return nil, fmt.Errorf("more than %d nested directories", maxDepth)
		}
	}
	return way[len(way)-1], nil
}

// inside returns a path in an archive in its shortest form, relative to the archive's root.
func inside(name string) (string, error) {
	clean := path.Clean(strings.TrimLeft(name, "/"))
	switch {
	case clean == ".." || strings.HasPrefix(clean, "../"):
		return "", errors.New("the path leads out of the archive")
	case strings.ContainsRune(name, 0) || len(name) > 4*maxTarget:
		return "", errors.New("the path is invalid")
	}
	return clean, nil
}

// mountPoints are the paths at which every container has a mount. Directories end in a slash.
var mountPoints = []string{
	"dev/pts/", "dev/shm/", "proc/", "sys/", "tmp/", "run/secrets/", "etc/hostname", "etc/hosts", "etc/resolv.conf",
}

// mountPointTime, in nanoseconds since 1970, marks what addMountPoints has added. No file of a layer gets this time.
const mountPointTime = 1

// addMountPoints adds the directories and files for mounts that an image lacks, as Docker does for each container. They
// cannot be made later if the container's root file system is read-only.
func (t *tree) addMountPoints() error {
	t.nsec = mountPointTime
	for _, name := range mountPoints {
		if strings.HasSuffix(name, "/") {
			if _, err := t.makeDir(name); err != nil {
				return err
			}
			continue
		}
		dir, err := t.makeDir(path.Dir(name))
		if err != nil {
			return err
		}
		if _, ok := dir.children[path.Base(name)]; ok {
			continue
		}
		empty := &tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: 0o644}
		if err := t.add(empty, strings.NewReader("")); err != nil {
			return err
		}
		dir.children[path.Base(name)].nsec = mountPointTime
	}
	return nil
}
