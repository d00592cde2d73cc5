package directories

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/filesystem"
)

// Content says whether a path has files.
type Content int

// The values of a Content.
const (
	Missing Content = iota
	Empty           // an empty directory
	Special         // something that holds no data, such as a socket
	Filled          // a directory with entries, or a file
	Closed          // the node's account may not look into it, but tasks may get further
)

// Found is what is at a path of the machine.
type Found struct {
	Content Content
	// ID is the filesystem.Identity of the path. If that is missing or out of sight, it is that of the nearest
	// directory above it.
	ID string
	// Above has the IDs of the further directories above, as far as they are on the same file system.
	Above []string
	// InMemory is set if every boot empties the path.
	InMemory bool
	// OnNetwork is set if the path is, or would be, on a file system that machines share.
	OnNetwork bool
}

func (f Found) mayHaveFiles() bool { return f.Content == Filled || f.Content == Closed }

// Look returns what is at a path of this machine. It follows links.
func Look(path string) Found {
	found := Found{Content: contentOf(path), InMemory: filesystem.InMemory(path), OnNetwork: filesystem.OnNetwork(path)}
	if ids := identities(path); len(ids) > 0 {
		found.ID, found.Above = ids[0], ids[1:]
	}
	return found
}

// identities returns those of the visible part of a path, from its end up to the root of its file system.
func identities(path string) (ids []string) {
	at, err := filepath.EvalSymlinks(path)
	if err != nil {
		if above := filepath.Dir(path); above != path {
			return identities(above)
		}
		return nil
	}

	for device := deviceOf(at); deviceOf(at) == device; at = filepath.Dir(at) {
		id, err := filesystem.Identity(at)
		if err != nil {
			break
		}

		ids = append(ids, id)
		if at == filepath.Dir(at) {
			break
		}
	}
	return ids
}

// deviceOf returns the number of a path's file system, which can change with each mount; zero if it is unknown.
func deviceOf(path string) uint64 {
	var st unix.Stat_t
	_ = unix.Stat(path, &st)
	return uint64(st.Dev)
}

func contentOf(path string) Content {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return Missing
	case err != nil:
		return Closed
	case info.Mode().IsRegular():
		return Filled
	case !info.IsDir():
		return Special
	}

	switch isEmpty, err := filesystem.IsEmpty(path); {
	case err != nil:
		return Closed
	case isEmpty:
		return Empty
	}
	return Filled
}
