package project

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

func TestCommit(t *testing.T) {
	skiptest.Program(t, "git", "git")

	dir := t.TempDir()
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("compose.yaml", "first")
	if got := Commit(dir); got != "" {
		t.Errorf("without a repository: got %q", got)
	}

	commit := []string{"-c", "user.name=a", "-c", "user.email=a@a.test", "-c", "commit.gpgsign=false", "commit", "-ma"}
	var head []string
	for _, args := range [][]string{{"init"}, {"add", "."}, commit, {"rev-parse", "HEAD"}} {
		var err error
		if head, err = git(dir, args...); err != nil {
			t.Fatalf("git %s: %v", args, err)
		}
	}
	want := head[0][:8]

	write(".env", "untracked")
	if got := Commit(dir); got != want {
		t.Errorf("got %q, want %q", got, want)
	}

	write("compose.yaml", "edited")
	if got := Commit(dir); got != want+"-dirty" {
		t.Errorf("after an edit: got %q, want %s-dirty", got, want)
	}
}
