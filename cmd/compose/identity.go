package compose

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/loader"
)

// Identity tells a project from others.
type Identity struct {
	// Dir is as in Project.
	Dir string
	// Name is the stack's name in the files, or else the directory's. It is empty if the files cannot be read.
	Name string
}

// Identify finds the project that a command is run in. Like Compose, it also looks above the working directory. It
// does not check the files, so that a half-edited project is still found.
func Identify(from Source) (_ Identity, found bool) {
	from.Stdin = strings.NewReader("") // the real one belongs to the command
	l, err := readFiles(from)
	if err != nil {
		wd, _ := os.Getwd() // without it, nothing above it is found
		file := nearestFile(wd)
		if file == "" {
			return Identity{}, false
		}

		isAbove := filepath.Dir(file) != wd
		if isAbove && len(from.Files) == 0 {
			from.Files = []string{file}
			l, err = readFiles(from)
		}
		if err != nil {
			return Identity{Dir: filepath.Dir(file)}, true
		}
	}

	return Identity{Dir: l.dir, Name: cmp.Or(l.Stack, nameOfDir(l.dir))}, true
}

// nameOfDir returns the name of a stack that is named after its directory.
func nameOfDir(dir string) string {
	return strings.Trim(loader.NormalizeProjectName(filepath.Base(dir)), "-_")
}

// nearestFile returns the Compose file in dir or in the nearest directory above it, or "".
func nearestFile(dir string) string {
	for _, name := range cli.DefaultFileNames {
		file := filepath.Join(dir, name)
		if _, err := os.Stat(file); err == nil {
			return file
		}
	}

	if parent := filepath.Dir(dir); parent != dir {
		return nearestFile(parent)
	}
	return ""
}
