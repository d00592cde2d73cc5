package filesystem

import (
	"io/fs"
	"os"
	"path/filepath"
)

// Glob returns the paths of the files below dir that match pattern. Unlike filepath.Glob of the joined path, it takes
// characters such as [ and * in dir literally. Its only error is path.ErrBadPattern.
func Glob(dir, pattern string) ([]string, error) {
	names, err := fs.Glob(os.DirFS(filepath.Clean(dir)), pattern)
	if err != nil {
		return nil, err
	}
	var paths []string
	for _, name := range names {
		paths = append(paths, filepath.Join(dir, name))
	}
	return paths, nil
}
