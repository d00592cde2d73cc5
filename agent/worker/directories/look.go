package directories

import (
	"errors"
	"io/fs"
	"os"

	"github.com/meshswarm/meshswarm/internal/filesystem"
)

// Content says whether a path has files.
type Content int

// The values of a Content.
const (
	Missing Content = iota
	Empty           // an empty directory, or something that holds no data, such as a socket
	Filled          // a directory with entries, or a file
	Closed          // the node's account may not look into it, but tasks may get further
)

// Found is what is at a path of the machine.
type Found struct {
	Content Content
	// OnNetwork is set if the path is, or would be, on a file system that machines share.
	OnNetwork bool
}

func (f Found) mayHaveFiles() bool { return f.Content == Filled || f.Content == Closed }

// Look returns what is at a path of this machine. It follows links.
func Look(path string) Found {
	return Found{Content: contentOf(path), OnNetwork: filesystem.OnNetwork(path)}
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
		return Empty
	}

	switch isEmpty, err := filesystem.IsEmpty(path); {
	case err != nil:
		return Closed
	case isEmpty:
		return Empty
	}
	return Filled
}
