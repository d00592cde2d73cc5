package house

import (
	"go/ast"
	"slices"
	"strings"
	"testing"
)

// TestNoEagerRegexps: every process of the program would compile them at its start.
func TestNoEagerRegexps(t *testing.T) {
	for _, s := range sources(t) {
		top, _, _ := strings.Cut(s.path, "/")
		if s.forTests() || slices.Contains([]string{"integration", "tools", "examples"}, top) {
			continue
		}

		for _, n := range eagerRegexps(s.tree) {
			t.Errorf("%s:%d: a package's variable compiles an expression: use lazyregexp.New", s.path, s.line(n))
		}
	}
}

// eagerRegexps returns the calls of regexp.MustCompile outside of functions.
func eagerRegexps(file *ast.File) []ast.Node {
	var found []ast.Node
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl, *ast.FuncLit:
			return false
		case *ast.SelectorExpr:
			if from, ok := n.X.(*ast.Ident); ok && from.Name == "regexp" && n.Sel.Name == "MustCompile" {
				found = append(found, n)
			}
		}
		return true
	})
	return found
}

func TestEagerRegexps(t *testing.T) {
	s := parsed(t, "a.go", `package a
var eager = []any{regexp.MustCompile("a")}
var later = func() { regexp.MustCompile("b") }
func f() { regexp.MustCompile("c") }`)

	if found := eagerRegexps(s.tree); len(found) != 1 || s.line(found[0]) != 2 {
		t.Errorf("found %d expressions, want only the one in line 2", len(found))
	}
}
