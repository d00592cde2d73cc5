package house

import (
	"bytes"
	"go/ast"
	"os"
	"regexp"
	"slices"
	"testing"

	"github.com/meshswarm/meshswarm/tools/testrunner/rows"
)

// TestBubbles: package bubbletest says why tests do not make bubbles themselves.
func TestBubbles(t *testing.T) {
	direct := regexp.MustCompile(`\bsynctest\.Test\(`)
	for _, s := range sources(t) {
		if s.dir() != "internal/testing/bubbletest" && direct.Match(s.text) {
			t.Errorf("%s calls synctest.Test, which can crash under the race detector: use bubbletest.Test", s.path)
		}
	}
}

// TestNoSleep: tests wait by polling with a deadline. Any other sleep is too short on a busy machine, or longer
// than necessary.
func TestNoSleep(t *testing.T) {
	for _, s := range sources(t) {
		isProgram := s.tree.Name.Name == "main" && !s.test()
		if !s.forTests() || isProgram {
			continue
		}
		for _, sleep := range sleeps(s.tree) {
			t.Errorf("%s:%d: waits by sleeping: poll with a deadline", s.path, s.line(sleep))
		}
	}
}

// sleeps finds the uses of time.Sleep outside loops that check a deadline.
func sleeps(tree ast.Node) []ast.Node {
	var found []ast.Node
	ast.Inspect(tree, func(n ast.Node) bool {
		if loop, ok := n.(*ast.ForStmt); ok && polls(loop) {
			return false
		}
		if isCall(n, "Sleep") {
			found = append(found, n)
		}
		return true
	})
	return found
}

// polls reports whether a loop checks the time.
func polls(loop *ast.ForStmt) bool {
	found := false
	ast.Inspect(loop, func(n ast.Node) bool {
		found = found || isCall(n, "Now") || isCall(n, "Since")
		return !found
	})
	return found
}

// isCall reports whether a node is time.name.
func isCall(n ast.Node, name string) bool {
	sel, ok := n.(*ast.SelectorExpr)
	if !ok || sel.Sel.Name != name {
		return false
	}
	x, ok := sel.X.(*ast.Ident)
	return ok && x.Name == "time"
}

// TestNoSkip: a test that skips itself does so in CI, too, and nobody notices. Package skiptest has the reasons that
// are allowed.
func TestNoSkip(t *testing.T) {
	for _, s := range sources(t) {
		if s.dir() == "internal/testing/skiptest" {
			continue
		}
		for _, skip := range skips(s) {
			t.Errorf("%s:%d: skips a test: use internal/testing/skiptest", s.path, s.line(skip))
		}
	}
}

// skips finds the uses of testing's Skip, Skipf and SkipNow. Other types have a Skip, too, so that name counts only in
// code that knows package testing.
func skips(s source) []ast.Node {
	inTest := s.forTests() || slices.Contains(s.imports(), "testing")
	var found []ast.Node
	ast.Inspect(s.tree, func(n ast.Node) bool {
		if sel, ok := n.(*ast.SelectorExpr); ok {
			if name := sel.Sel.Name; name == "Skipf" || name == "SkipNow" || (name == "Skip" && inTest) {
				found = append(found, n)
			}
		}
		return true
	})
	return found
}

// TestToolsInstalled: a package that scripts/tools.sh forgets goes unnoticed on each machine that happens to have it.
func TestToolsInstalled(t *testing.T) {
	script, err := os.ReadFile(root + "/scripts/tools.sh")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range notInstalled(sources(t), script) {
		t.Errorf("a test needs the package %s: add it to scripts/tools.sh", name)
	}
	script = bytes.ReplaceAll(script, []byte(":uidmap"), nil)
	if got := notInstalled(sources(t), script); !slices.Contains(got, "uidmap") {
		t.Errorf("in a script without uidmap, the rule misses only %q", got)
	}
}

// notInstalled returns the packages that tests ask skiptest for, and that the script does not name.
func notInstalled(all []source, script []byte) (names []string) {
	// Every Debian with Go has these; docker.io brings the last one.
	given := []string{"bash", "coreutils", "tar", "util-linux", "golang", "docker-cli"}
	asks := regexp.MustCompile(`skiptest\.Program\(t, "[^"]+", "([^"]+)"\)`)
	for _, s := range all {
		for _, match := range asks.FindAllSubmatch(s.text, -1) {
			name := string(match[1])
			if !slices.Contains(given, name) && !regexp.MustCompile(":"+name+`\s`).Match(script) {
				names = append(names, name)
			}
		}
	}
	return names
}

// TestEveryTestHasARow: a test that no row of the table runs would never fail. Package rows has the test of this rule.
func TestEveryTestHasARow(t *testing.T) {
	tests, err := rows.Read(os.DirFS(root))
	if err != nil {
		t.Fatal(err)
	}
	if len(tests) < 1000 {
		t.Fatalf("found only %d tests", len(tests))
	}

	for _, fault := range rows.Check(rows.Table, tests) {
		t.Errorf("%s: see tools/testrunner/rows/table.go", fault)
	}
}

func TestNoSkipFindsSkips(t *testing.T) {
	for _, c := range []struct {
		name, file, text string
		want             int
	}{
		{"each form", "a/a_test.go", `func f() { t.Skip(); b.Skipf(""); l.t.SkipNow() }`, 3},
		{"as a value", "a/a_test.go", `var end = t.Skipf`, 1},
		{"in the lab", lab + "/lab/lab.go", `func f() { l.Skip() }`, 1},
		{"in a helper", "a/a.go", "import \"testing\"\nfunc f(t testing.TB) { t.Skip() }", 1},
		{"another type's", "a/a.go", `func f() { parser.Skip() }`, 0},
		{"through skiptest", "a/a_test.go", `func f() { skiptest.Long(t); _ = t.Skipped() }`, 0},
	} {
		if got := len(skips(parsed(t, c.file, "package a\n"+c.text))); got != c.want {
			t.Errorf("%s: found %d skips, not %d", c.name, got, c.want)
		}
	}
}
