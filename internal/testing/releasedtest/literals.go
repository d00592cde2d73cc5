package releasedtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// Literals returns the strings in the program's sources below the directory root that match pattern, for what the
// program cannot list itself. Tests are ignored.
func Literals(t testing.TB, root string, pattern *regexp.Regexp) []string {
	t.Helper()
	found := map[string]bool{}
	dir := os.DirFS(root)
	err := fs.WalkDir(dir, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && name != "." && !partOfProgram(d.Name()):
			return fs.SkipDir
		case d.IsDir() || path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go"):
			return nil
		}
		text, err := fs.ReadFile(dir, name)
		if err != nil {
			return err
		}
		tree, err := parser.ParseFile(token.NewFileSet(), name, text, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		ast.Inspect(tree, func(n ast.Node) bool {
			if l, ok := n.(*ast.BasicLit); ok && l.Kind == token.STRING {
				if s, err := strconv.Unquote(l.Value); err == nil && pattern.MatchString(s) {
					found[s] = true
				}
			}
			return true
		})
		return nil
	})
	if err != nil || len(found) == 0 {
		t.Fatalf("no string in the sources below %s matches %s: %v", root, pattern, err)
	}
	return slices.Sorted(maps.Keys(found))
}

func partOfProgram(dir string) bool {
	return !slices.Contains([]string{"bin", "examples", "integration", "testdata"}, dir) &&
		!strings.HasPrefix(dir, ".") && !strings.HasSuffix(dir, "test")
}
