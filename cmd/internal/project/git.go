package project

import (
	"fmt"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// repository is what git knows about the files below a directory. Names are relative to it, with slashes.
type repository struct {
	dir string
	// tracked has the files in git's index, and the directories above them.
	tracked map[string]bool
	// deleted caches deletedSince.
	deleted map[time.Time]map[string]bool
}

// git runs a git command that prints names. It starts no program that the repository's settings name.
func git(dir string, args ...string) (names []string, _ error) {
	cmd := exec.Command("git", append([]string{"-c", "core.fsmonitor=false", "-c", "log.showSignature=false"},
		args...)...)
	cmd.Dir = dir
	out, err := cmd.Output()
	return strings.FieldsFunc(string(out), func(c rune) bool { return c == 0 }), err
}

// openRepository returns nil if git tracks nothing in a directory, is not installed, or refuses the repository. The
// project then counts as one without git.
func openRepository(dir string) *repository {
	if repositoryAbove(dir) == "" { // macOS would offer to install git
		return nil
	}
	names, err := git(dir, "ls-files", "-z", "--recurse-submodules")
	if err != nil || len(names) == 0 {
		return nil
	}
	r := &repository{dir: dir, tracked: map[string]bool{".": true}, deleted: map[time.Time]map[string]bool{}}
	for _, name := range names {
		for ; !r.tracked[name]; name = path.Dir(name) {
			r.tracked[name] = true
		}
	}
	return r
}

// repositoryOf returns the repository of a directory that is mounted, or nil.
func (a *adapter) repositoryOf(source string) *repository {
	dir := source
	if isInside(a.Dir, source) {
		dir = a.Dir
	}
	r, known := a.repositories[dir]
	if !known {
		r = openRepository(dir)
		a.repositories[dir] = r
	}
	return r
}

// nameOf returns git's name for a local file.
func (r *repository) nameOf(file string) string {
	name, _ := filepath.Rel(r.dir, file) // both are absolute
	return filepath.ToSlash(name)
}

func (r *repository) tracks(file string) bool { return r.tracked[r.nameOf(file)] }

// deletedSince returns the files that are deleted in the working tree, or by a commit after a time, which may be zero.
// A shallow clone knows of fewer.
func (r *repository) deletedSince(since time.Time) map[string]bool {
	if deleted, isKnown := r.deleted[since]; isKnown {
		return deleted
	}

	only := []string{"-z", "--name-only", "--no-renames", "--diff-filter=D", "--relative"}
	log := append([]string{"log", "--format="}, only...)
	if !since.IsZero() {
		log = append(log, fmt.Sprintf("--since=@%d", since.Unix()))
	}
	// Both fail before the first commit.
	committed, _ := git(r.dir, log...)
	uncommitted, _ := git(r.dir, append([]string{"diff", "HEAD"}, only...)...)

	deleted := map[string]bool{}
	isBack := func(name string) bool { return r.tracked[name] }
	for _, name := range append(slices.DeleteFunc(committed, isBack), uncommitted...) {
		deleted[name] = true
	}
	r.deleted[since] = deleted
	return deleted
}

// Commit returns state.Deploy.Commit for a project's directory, or "" if git tracks nothing there.
func Commit(dir string) string {
	if openRepository(dir) == nil {
		return ""
	}

	head, err := git(dir, "rev-parse", "--short=8", "HEAD")
	if err != nil || len(head) == 0 {
		return ""
	}

	commit := strings.TrimSpace(head[0])
	if edited, _ := git(dir, "diff", "HEAD", "-z", "--name-only", "--relative"); len(edited) > 0 {
		commit += "-dirty"
	}
	return commit
}
