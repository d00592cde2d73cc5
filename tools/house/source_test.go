package house

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
)

const module = "github.com/meshswarm/meshswarm"

// root is the repository's directory.
const root = "../.."

// lab has what the integration tests share. The rules for tests apply to it.
const lab = "integration/internal"

// source is one Go file of the repository.
type source struct {
	path string // slashes, from the root
	text []byte
	tree *ast.File
	set  *token.FileSet
}

func (s source) dir() string         { return path.Dir(s.path) }
func (s source) test() bool          { return strings.HasSuffix(s.path, "_test.go") }
func (s source) line(n ast.Node) int { return s.set.Position(n.Pos()).Line }

// forTests reports whether only tests use the file: it is a test, in a "…test" package, or in the lab.
func (s source) forTests() bool {
	return s.test() || isDouble(s.dir()) || within(s.dir(), lab)
}

// isDouble reports whether a directory has doubles or other support for tests.
func isDouble(dir string) bool { return strings.HasSuffix(dir, "test") }

// integrationTest reports whether the file is an integration test or a part of their lab.
func (s source) integrationTest() bool {
	return (s.test() && within(s.dir(), "integration")) || within(s.dir(), lab)
}

// within reports whether dir is parent, or below it.
func within(dir, parent string) bool { return dir == parent || strings.HasPrefix(dir, parent+"/") }

func (s source) imports() []string {
	var list []string
	for _, i := range s.tree.Imports {
		list = append(list, strings.Trim(i.Path.Value, `"`))
	}
	return list
}

// ownImports returns the directories of the repository that the file imports.
func (s source) ownImports() (dirs []string) {
	for _, imported := range s.imports() {
		if dir, isOurs := strings.CutPrefix(imported, module+"/"); isOurs {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// sources returns every Go file of the repository.
func sources(t *testing.T) []source {
	t.Helper()
	list, err := parseSources()
	if err != nil {
		t.Fatal(err)
	}
	if len(list) < 10 {
		t.Fatalf("found only %d Go files", len(list))
	}
	return slices.Clone(list)
}

var parseSources = sync.OnceValues(func() ([]source, error) {
	var list []source
	files := os.DirFS(root)
	err := fs.WalkDir(files, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && name != "." && (strings.HasPrefix(d.Name(), ".") || d.Name() == "testdata" || name == "bin") {
			return fs.SkipDir
		}
		if d.IsDir() || !strings.HasSuffix(name, ".go") {
			return nil
		}
		text, err := fs.ReadFile(files, name)
		if err != nil {
			return err
		}
		set := token.NewFileSet()
		tree, err := parser.ParseFile(set, name, text, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		list = append(list, source{name, text, tree, set})
		return nil
	})
	return list, err
})

// parsed returns a made-up file, for the tests of the rules themselves.
func parsed(t *testing.T, name, text string) source {
	t.Helper()
	set := token.NewFileSet()
	tree, err := parser.ParseFile(set, name, text, parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}
	return source{name, []byte(text), tree, set}
}
