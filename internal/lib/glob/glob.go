// Package glob finds files by a pattern, below a directory whose name a user may have chosen.
package glob

import (
	"io/fs"
	"os"
	"path/filepath"
)

// In returns the paths of the files below dir that match pattern. Unlike filepath.Glob of the joined path, it takes
// characters such as [ and * in dir literally. Its only error is path.ErrBadPattern.
func In(dir, pattern string) ([]string, error) {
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
