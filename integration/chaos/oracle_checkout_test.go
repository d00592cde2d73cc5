package chaos

import (
	"context"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// checkout is a project in a git repository. It records what the test has written, and never reads it back.
type checkout struct {
	t *testing.T
	// dir is where the test has the files. Commands see its parent at home, which is empty for the nodes.
	dir, home string
	// files has the content of each file by its path, and tracked the paths that are committed.
	files   map[string]string
	tracked map[string]bool
}

func newCheckout(t *testing.T) *checkout {
	skiptest.Program(t, "git", "git")
	skiptest.Program(t, "unshare", "util-linux")
	lab.AsRoot(t, "hide the checkout from the nodes")

	c := &checkout{t: t, files: map[string]string{}, tracked: map[string]bool{}}
	c.move()
	c.git("init", "--template=")
	return c
}

// move gives the checkout a new, empty directory.
func (c *checkout) move() {
	c.dir = filepath.Join(c.t.TempDir(), "shop")
	c.home = c.t.TempDir()
	check(c.t, os.Mkdir(c.dir, 0o755))
}

// command returns a command that runs in the checkout, at a path that the nodes lack, as on a laptop.
func (c *checkout) command(ctx context.Context, args ...string) *exec.Cmd {
	const script = `mount --bind "$1" "$2" && cd "$2/shop" && shift 2 && exec "$@"`
	enter := []string{"--mount", "sh", "-c", script, "sh", filepath.Dir(c.dir), c.home}
	return exec.CommandContext(ctx, "unshare", append(enter, args...)...)
}

func (c *checkout) git(args ...string) {
	c.t.Helper()
	identity := []string{"-c", "user.name=Ada", "-c", "user.email=ada@example.org"}
	cmd := exec.CommandContext(c.t.Context(), "git", append(identity, args...)...)
	cmd.Dir = c.dir
	cmd.Env = append(os.Environ(), "GIT_CONFIG_GLOBAL=/dev/null", "GIT_CONFIG_NOSYSTEM=1")
	if out, err := cmd.CombinedOutput(); err != nil {
		c.t.Fatalf("git %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

func (c *checkout) has(path string) bool {
	_, exists := c.files[path]
	return exists
}

// write changes a file, and tells git nothing.
func (c *checkout) write(path, content string) {
	c.t.Logf("write %s: %.60q", path, content)
	file := filepath.Join(c.dir, path)
	check(c.t, os.MkdirAll(filepath.Dir(file), 0o755))
	check(c.t, os.WriteFile(file, []byte(content), 0o644))
	c.files[path] = content
}

func (c *checkout) commit(path, content string) {
	c.write(path, content)
	c.git("add", path)
	c.git("commit", "--allow-empty", "--message", "Edit "+path)
	c.tracked[path] = true
}

// remove deletes a file. If it is tracked, git also removes the directories that become empty.
func (c *checkout) remove(path string) {
	c.t.Log("remove", path)
	if c.tracked[path] {
		c.git("rm", "--force", path)
		c.git("commit", "--message", "Remove "+path)
	} else {
		check(c.t, os.Remove(filepath.Join(c.dir, path)))
	}

	delete(c.files, path)
	delete(c.tracked, path)
}

// clone moves on to a fresh clone, which has only the tracked files.
func (c *checkout) clone(options ...string) {
	origin := "file://" + c.dir
	c.move()
	c.git(append([]string{"clone", "--template=", origin, "."}, options...)...)
	maps.DeleteFunc(c.files, func(path, _ string) bool { return !c.tracked[path] })
}

// ignores reports whether .gitignore lists a path or one of its directories. It knows no patterns.
func (c *checkout) ignores(path string) bool {
	return slices.ContainsFunc(strings.Fields(c.files[".gitignore"]), func(line string) bool {
		return strings.HasPrefix("/"+path, line)
	})
}

// below returns the files in a directory.
func (c *checkout) below(dir string) map[string]string {
	files := maps.Clone(c.files)
	maps.DeleteFunc(files, func(path, _ string) bool { return !strings.HasPrefix(path, dir+"/") })
	return files
}
