package house

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

// namedTest finds the names of tests and fuzz targets in a document.
var namedTest = regexp.MustCompile("`((?:Test|Fuzz)\\w+)`")

// TestDefenses: the tests that the list of defenses names exist, so that each defense is tested, and the table of other
// programs' failures is complete.
func TestDefenses(t *testing.T) {
	const name = "docs/contributing/defenses.md"
	page, there := readDocuments(t, os.DirFS(root)).texts[name], testNames(t)
	named := namedTest.FindAllStringSubmatch(page, -1)
	for _, m := range named {
		if !there[m[1]] {
			t.Errorf("%s names %s, which does not exist", name, m[1])
		}
	}
	if len(named) < 20 {
		t.Errorf("found only %d names", len(named))
	}
	for kind, last := range map[string]int{"O": 13, "P": 10, "G": 7, "W": 4, "D": 8} {
		for i := range last {
			row := regexp.MustCompile(fmt.Sprintf(`(?m)^\| %s%d \|.*\| (.*) \|$`, kind, i+1)).FindStringSubmatch(page)
			if row == nil || !regexp.MustCompile("`(Test|Fuzz)|^none: ").MatchString(row[1]) {
				t.Errorf("%s has neither a test for %s%d nor a reason for none", name, kind, i+1)
			}
		}
	}
}

// TestThreatModelNamesNoTests: the threat model is for users, and TestDefenses would not check a name there.
func TestThreatModelNamesNoTests(t *testing.T) {
	const name = "docs/reference/threat-model.md"
	page, err := os.ReadFile(filepath.Join(root, name))
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range namedTest.FindAllSubmatch(page, -1) {
		t.Errorf("%s names %s: move that to docs/contributing/defenses.md", name, m[1])
	}
}

// testNames returns the names of all tests in the repository.
func testNames(t *testing.T) map[string]bool {
	t.Helper()
	names := map[string]bool{}
	function := regexp.MustCompile(`(?m)^func ((?:Test|Fuzz)\w+)\(`)
	for _, s := range sources(t) {
		if s.test() {
			for _, m := range function.FindAllSubmatch(s.text, -1) {
				names[string(m[1])] = true
			}
		}
	}
	return names
}
