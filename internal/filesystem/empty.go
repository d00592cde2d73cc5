package filesystem

import (
	"io"
	"os"
	"strings"
)

// LostAndFound is in the root of a new file system.
const LostAndFound = "lost+found"

// StagePrefix begins the name of a hidden directory in which files are prepared before they get their places.
const StagePrefix = ".meshswarm-restore-"

// IsEmpty reports whether a directory has nothing but LostAndFound and stages.
func IsEmpty(path string) (bool, error) {
	dir, err := os.Open(path)
	if err != nil {
		return false, err
	}
	defer dir.Close()

	for {
		names, err := dir.Readdirnames(1)
		if err == io.EOF {
			return true, nil
		} else if err != nil {
			return false, err
		}
		if names[0] != LostAndFound && !strings.HasPrefix(names[0], StagePrefix) {
			return false, nil
		}
	}
}
