package projects

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"
)

// project is an archive in testdata.
type project struct {
	name, path string
	archive    *txtar.Archive
}

func readProjects(t *testing.T) (all []*project) {
	t.Helper()
	paths, err := filepath.Glob("integration/projects/testdata/*.txtar")
	if len(paths) == 0 {
		t.Fatalf("no projects: %v", err)
	}
	for _, path := range paths {
		archive, err := txtar.ParseFile(path)
		if err != nil {
			t.Fatal(err)
		}
		name := strings.TrimSuffix(filepath.Base(path), ".txtar")
		all = append(all, &project{name: name, path: path, archive: archive})
	}
	return all
}

// uses reports whether a file of the project names an image.
func (p *project) uses(image string) bool {
	name, _, _ := strings.Cut(image, ":") // its tag may be a variable
	return bytes.Contains(txtar.Format(p.archive), []byte(name))
}

// files returns the files below a prefix, without those that have a further name with "@".
func (p *project) files(prefix string) (files []txtar.File) {
	for _, f := range p.archive.Files {
		if name, ok := strings.CutPrefix(f.Name, prefix); ok && !strings.HasPrefix(name, "@") {
			files = append(files, txtar.File{Name: name, Data: f.Data})
		}
	}
	return files
}

// checks returns the archive's own entry for a phase.
func (p *project) checks(t *testing.T, phase string) *txtar.File {
	t.Helper()
	i := slices.IndexFunc(p.archive.Files, func(f txtar.File) bool { return f.Name == "@"+phase })
	if i < 0 {
		t.Fatalf("%s has no @%s", p.path, phase)
	}
	return &p.archive.Files[i]
}

func (p *project) save(t *testing.T) {
	t.Helper()
	if err := os.WriteFile(p.path, txtar.Format(p.archive), 0o644); err != nil {
		t.Fatal(err)
	}
}

// writeFiles writes files as an account would. It keeps the inode of an existing file, which a container may have
// mounted, and the owners of what containers have written.
func writeFiles(t *testing.T, dir string, owner int, files []txtar.File) {
	t.Helper()
	for _, f := range files {
		path, mode := filepath.Join(dir, f.Name), os.FileMode(0o644)
		if bytes.HasPrefix(f.Data, []byte("#!")) {
			mode = 0o755
		}
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, f.Data, mode); err != nil {
			t.Fatal(err)
		}
		for ; path != filepath.Dir(dir); path = filepath.Dir(path) {
			if err := os.Chown(path, owner, owner); err != nil {
				t.Fatal(err)
			}
		}
	}
}
