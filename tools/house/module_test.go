package house

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

// TestGoIgnoresGeneratedDirectories: "./..." matches nothing that make or npm unpacks. Some of those files are in Go,
// and they come and go while the linters run.
func TestGoIgnoresGeneratedDirectories(t *testing.T) {
	program := &fstest.MapFile{Data: []byte("package main\n")}
	files := fstest.MapFS{
		"cmd/meshswarm/main.go":             program,
		"bin/images/usr/share/doc/main.go":  program,
		"page/node_modules/flatted/main.go": program,
	}
	for _, name := range []string{"go.mod", "go.sum"} {
		text, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			t.Fatal(err)
		}
		files[name] = &fstest.MapFile{Data: text}
	}
	dir := t.TempDir()
	if err := os.CopyFS(dir, files); err != nil {
		t.Fatal(err)
	}

	out, err := exec.Command("go", "-C", dir, "list", "./...").CombinedOutput()
	if err != nil {
		t.Fatalf("list the packages: %v: %s", err, out)
	}
	got, want := strings.TrimSpace(string(out)), module+"/cmd/meshswarm"
	if got != want {
		t.Errorf("./... matches\n%s\nwant only %s", got, want)
	}
}
