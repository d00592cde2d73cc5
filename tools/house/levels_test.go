package house

import (
	"go/ast"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/releasedtest"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/feature"
)

var (
	// levelName matches the names of values that hold a level.
	levelName     = regexp.MustCompile(`[lL]evel$`)
	neededRelease = regexp.MustCompile(`\b(needs?|run|from|to) meshswarm \d+\.\d`)
)

// TestLevelsAreInTheTable: only state/feature knows which level and release a feature needs. Other code may compare
// the levels of two programs or swarms with each other.
func TestLevelsAreInTheTable(t *testing.T) {
	for _, s := range sources(t) {
		definesLevels := s.dir() == "state/feature" || s.path == "state/level.go"
		if s.forTests() || definesLevels {
			continue
		}
		for n := range ast.Preorder(s.tree) {
			if knowsLevel(n) {
				t.Errorf("%s:%d: ask package feature by name, instead of a level or a release", s.path, s.line(n))
			}
		}
	}
}

// TestOnlyTheLastReleaseIsServed: this program works with the last release and no earlier one.
func TestOnlyTheLastReleaseIsServed(t *testing.T) {
	last := releasedtest.Last()
	if state.Oldest != last.Level || !strings.HasPrefix(last.Version, state.OldestRelease+".") {
		t.Errorf("state.Oldest is level %d of %s, and the last release is %s with level %d", state.Oldest,
			state.OldestRelease, last.Version, last.Level)
	}

	version, err := os.ReadFile(filepath.Join(root, "cmd", "meshswarm", "VERSION"))
	if err != nil {
		t.Fatal(err)
	}
	if named := feature.Base.Release(); !strings.HasPrefix("meshswarm "+string(version), named+".") {
		t.Errorf("refusals ask for %s, and this tree is %s", named, version)
	}
}

func knowsLevel(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.BinaryExpr:
		return (isLevel(n.X) && isPositiveNumber(n.Y)) || (isPositiveNumber(n.X) && isLevel(n.Y))
	case *ast.ValueSpec:
		return len(n.Values) > 0 && isLevel(n.Names[0]) && isPositiveNumber(n.Values[0])
	case *ast.BasicLit:
		return neededRelease.MatchString(n.Value)
	}
	return false
}

func isLevel(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.CallExpr:
		return isLevel(e.Fun)
	case *ast.SelectorExpr:
		return isLevel(e.Sel)
	case *ast.Ident:
		return levelName.MatchString(e.Name)
	}
	return false
}

func isPositiveNumber(e ast.Expr) bool {
	number, ok := e.(*ast.BasicLit)
	return ok && number.Kind == token.INT && number.Value != "0"
}

func TestLevelRuleFindsViolations(t *testing.T) {
	for body, want := range map[string]bool{
		`_ = v.Level() < 6`:                        true,
		`_ = 3 <= b.cluster.Level`:                 true,
		`const egressLevel = 6`:                    true,
		`f("it needs meshswarm 0.6 on all nodes")`: true,
		`_ = feature.Shields.At(v.Level())`:        false,
		`_ = head.Level > state.Level`:             false,
		`_ = level != 0`:                           false,
	} {
		found := false
		for n := range ast.Preorder(parsed(t, "x.go", "package x\nfunc _() {"+body+"}").tree) {
			found = found || knowsLevel(n)
		}
		if found != want {
			t.Errorf("%s: found is %t", body, found)
		}
	}
}
