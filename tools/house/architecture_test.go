package house

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// reasons finds the modules that a row of ARCHITECTURE.md's table gives a reason for.
var reasons = regexp.MustCompile(`(?:^\| |, )([a-z0-9.-]+\.[a-z]+(?:/[A-Za-z0-9._-]+)+)`)

// TestArchitecture: ARCHITECTURE.md has a reason for every imported module, and for no other.
func TestArchitecture(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(root, "ARCHITECTURE.md"))
	if err != nil {
		t.Fatal(err)
	}
	modules := requiredModules(t)
	seen := map[string]bool{}
	for _, s := range sources(t) {
		for _, imported := range s.imports() {
			for _, m := range modules {
				if (imported == m || strings.HasPrefix(imported, m+"/")) && !seen[m] {
					seen[m] = true
					if !strings.Contains(string(text), m) {
						t.Errorf("ARCHITECTURE.md has no reason for %s, which %s imports", m, s.path)
					}
				}
			}
		}
	}
	_, table, _ := strings.Cut(string(text), "## Direct dependencies")
	table, _, _ = strings.Cut(table, "\n## ")
	for line := range strings.Lines(table) {
		row, _, _ := strings.Cut(strings.TrimPrefix(line, "| "), " |")
		for _, m := range reasons.FindAllStringSubmatch("| "+row, -1) {
			if !seen[m[1]] {
				t.Errorf("ARCHITECTURE.md gives a reason for %s, which nothing imports", m[1])
			}
		}
	}
}

// requiredModules lists the direct and indirect requirements in go.mod.
func requiredModules(t *testing.T) []string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, "go.mod"))
	if err != nil {
		t.Fatal(err)
	}
	var list []string
	for line := range strings.Lines(string(text)) {
		words := strings.Fields(line)
		if len(words) >= 2 && strings.HasPrefix(words[1], "v") && strings.Contains(words[0], ".") {
			list = append(list, words[0])
		}
	}
	if len(list) < 10 {
		t.Fatalf("found only %d modules in go.mod", len(list))
	}
	return list
}
