package keyfile

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// InGit returns the keys that git tracks in the working tree dir, by their names there. Whoever gets its .git has
// them. It passes over the files for which skips is true, and finds nothing if git is missing or refuses the
// repository.
func (f Finder) InGit(dir string, skips func(file string) bool) map[string]Key {
	keys := map[string]Key{}
	for name := range strings.SplitSeq(string(git(dir, "ls-files", "-z", "--recurse-submodules")), "\x00") {
		file := filepath.Join(dir, filepath.FromSlash(name))
		if skips(file) {
			continue
		}

		if key := f.InFile(file); key.Found() && f.isStaged(file) {
			keys[name] = key
		}
	}
	return keys
}

// isStaged reports whether git has the key in a tracked file. It may have a placeholder, or an encrypted form.
func (f Finder) isStaged(file string) bool {
	staged := git(filepath.Dir(file), "cat-file", "blob", ":./"+filepath.Base(file))
	if f.In(file, staged).Found() {
		return true
	}

	content, err := os.ReadFile(file)
	return err == nil && bytes.Equal(content, staged)
}

// git returns the output of a command, which is empty if that fails. It starts no program that the repository's
// settings name, and ignores the variables with which a hook points at its own repository.
func git(dir string, args ...string) []byte {
	cmd := exec.Command("git", append([]string{"-c", "core.fsmonitor=false"}, args...)...)
	cmd.Dir = dir
	cmd.Env = slices.DeleteFunc(os.Environ(), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return name == "GIT_DIR" || name == "GIT_WORK_TREE" || name == "GIT_INDEX_FILE"
	})

	out, _ := cmd.Output()
	return out
}

// RefusalOfGit is the error for a key that InGit has found. remedy says how to withhold .git.
func (k Key) RefusalOfGit(name, remedy string) error {
	return fmt.Errorf("%s, which git tracks, so .git has it too, and %w: %s, and %s", k.Describe(name), ErrRefused,
		remedy, k.Kind.Rotation())
}
