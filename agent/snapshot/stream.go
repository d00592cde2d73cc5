package snapshot

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"
)

// BlockSize is the size of every block of a file but the last.
const BlockSize = 64 << 10

// The limits of an entry. Names and attributes have those of Linux.
const (
	maxPath   = 32 << 10
	maxName   = 255
	maxXattrs = 1 << 20 // names and values together
	maxSize   = 1 << 50
)

// ErrDamaged is wrapped by every error about bytes that are not what the format or their hash demands.
var ErrDamaged = errors.New("damaged data")

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrDamaged, fmt.Sprintf(format, args...))
}

// Type is the kind of an entry. The values are stored.
type Type byte

// The types of entries. Removed means that the path is gone with everything below it; it need not have existed.
const (
	Dir         Type = 'd'
	File        Type = 'f'
	Symlink     Type = 'l'
	HardLink    Type = 'h'
	CharDevice  Type = 'c'
	BlockDevice Type = 'b'
	FIFO        Type = 'p'
	Socket      Type = 's'
	Removed     Type = 'x'
)

// Xattr is an extended attribute. Both parts are bytes, not necessarily UTF-8.
type Xattr struct{ Name, Value string }

// Entry is a path that is new, changed or gone. It has all of the path's metadata, not only what changed.
type Entry struct {
	// Path is VOLUME for a volume's root, else VOLUME/dir/file. It is bytes, not necessarily UTF-8.
	Path string
	Type Type
	// Mode has the permissions with the setuid, setgid and sticky bits, as chmod(2) takes them.
	Mode uint32
	// UID and GID are the owner as the container sees it.
	UID, GID uint32
	ModTime  time.Time
	// Size is the length of a File, and 0 for the other types.
	Size int64
	// Sparse reports that a File may have holes. Without it a tar archive has zeros in their place.
	Sparse bool
	// Link is the target of a Symlink. For a HardLink it is the Path of an earlier entry in the same volume.
	Link         string
	Major, Minor uint32
	// Xattrs are sorted by name.
	Xattrs []Xattr
}

// Sink takes passes, one after another, from one goroutine. It keeps none of its arguments. After an error it is not
// called again.
//
// Entries come in the order of ComparePaths, except from a tar archive. An entry replaces what had its path, with
// everything below it, with two exceptions: a Dir that was a Dir keeps its children, and a File that was a File keeps
// the blocks that the pass does not name. A block whose length changes must be named, unless it stays a hole. Blocks
// that were never named are holes.
type Sink interface {
	Entry(e *Entry) error
	// Block sets a block of the last entry, which is a File. Indexes rise. data has the length that BlockLen returns.
	Block(index int64, data []byte) error
	// Hole turns count blocks of the last entry into a hole, starting at index.
	Hole(index, count int64) error
	// End ends the pass. A pass counts only if End returns nil.
	End() error
}

// PageSize is the size of the eight pages of a whole block.
const PageSize = BlockSize / 8

// Patcher is a Sink that has the blocks of the earlier passes at hand, so that it can change parts of them.
type Patcher interface {
	Sink
	// Patch takes the place of Block for a block of BlockSize that the sink has. Bit n of mask stands for page n, and
	// pages has those of the set bits, in order.
	Patch(index int64, mask byte, pages []byte) error
}

// Blocks returns the number of blocks of a File.
func (e *Entry) Blocks() int64 { return (e.Size + BlockSize - 1) / BlockSize }

// BlockLen returns the length of one of the entry's blocks.
func (e *Entry) BlockLen(index int64) int { return int(min(BlockSize, e.Size-index*BlockSize)) }

// textSize returns the length of the entry's path, link and extended attributes.
func (e *Entry) textSize() int {
	size := len(e.Path) + len(e.Link)
	for _, x := range e.Xattrs {
		size += len(x.Name) + len(x.Value)
	}
	return size
}

// Volume returns the first element of the entry's path.
func (e *Entry) Volume() string { return volumeOf(e.Path) }

func volumeOf(path string) string {
	volume, _, _ := strings.Cut(path, "/")
	return volume
}

// ComparePaths orders paths as a depth-first walk does that sorts each directory's names as bytes.
func ComparePaths(a, b string) int {
	for i := range min(len(a), len(b)) {
		switch {
		case a[i] == b[i]:
		case a[i] == '/':
			return -1
		case b[i] == '/':
			return 1
		default:
			return cmp.Compare(a[i], b[i])
		}
	}
	return cmp.Compare(len(a), len(b))
}

// Below reports whether path is inside the directory dir, at any depth.
func Below(path, dir string) bool {
	return len(path) > len(dir) && path[len(dir)] == '/' && strings.HasPrefix(path, dir)
}

func validPath(path string) bool {
	for name := range strings.SplitSeq(path, "/") {
		isSpecial := name == "" || name == "." || name == ".."
		if isSpecial || len(name) > maxName {
			return false
		}
	}
	return len(path) <= maxPath && !strings.Contains(path, "\x00")
}

// Check returns an error that wraps ErrDamaged if no volume can have such an entry. It cannot know whether the path
// leads through a symbolic link: whoever writes files has to prevent that.
func (e *Entry) Check() error {
	size := 0
	for i, x := range e.Xattrs {
		size += len(x.Name) + len(x.Value) + 1
		hasValidName := x.Name != "" && !strings.Contains(x.Name, "\x00")
		isInOrder := i == 0 || x.Name > e.Xattrs[i-1].Name
		if !hasValidName || !isInOrder || size > maxXattrs {
			return damaged("%.200q has invalid extended attributes", e.Path)
		}
	}
	switch {
	case !validPath(e.Path):
		return damaged("%.200q is not a path inside a volume", e.Path)
	case !strings.ContainsRune("dflhcbpsx", rune(e.Type)):
		return damaged("%.200q has the unknown type %q", e.Path, rune(e.Type))
	case e.Path == e.Volume() && e.Type != Dir && e.Type != Removed:
		return damaged("the root of volume %q is not a directory", e.Path)
	case e.Mode > 0o7777 || !e.hasValidSize():
		return damaged("%.200q has an invalid mode or size", e.Path)
	case !e.hasValidLink():
		return damaged("%.200q has the invalid link target %.200q", e.Path, e.Link)
	}
	return nil
}

func (e *Entry) hasValidSize() bool {
	if e.Type != File {
		return e.Size == 0
	}
	return e.Size >= 0 && e.Size <= maxSize
}

func (e *Entry) hasValidLink() bool {
	switch e.Type {
	case Symlink:
		return e.Link != "" && len(e.Link) <= maxPath && !strings.Contains(e.Link, "\x00")
	case HardLink:
		return validPath(e.Link) && Below(e.Link, e.Volume()) && e.Link != e.Path
	}
	return e.Link == ""
}

// cursor checks that blocks belong to the last entry, and that their indexes rise.
type cursor struct {
	entry Entry
	next  int64
}

func (c *cursor) enter(e *Entry) error {
	c.entry, c.next = Entry{Path: e.Path, Type: e.Type, Size: e.Size}, 0
	return e.Check()
}

func (c *cursor) span(index, count int64) error {
	if index < c.next || count < 1 || count > c.entry.Blocks()-index {
		return damaged("%.200q cannot have block %d here", c.entry.Path, index)
	}
	c.next = index + count
	return nil
}

func (c *cursor) block(index int64, length int) error {
	if err := c.span(index, 1); err != nil {
		return err
	}
	if length != c.entry.BlockLen(index) {
		return damaged("block %d of %.200q has the wrong length", index, c.entry.Path)
	}
	return nil
}
