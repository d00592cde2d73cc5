package health

import (
	"os"
	"regexp"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// TestManualListsTheCodes: scripts decide by the codes in the manual.
func TestManualListsTheCodes(t *testing.T) {
	find := func(text []byte, pattern string) (found []string) {
		for _, match := range regexp.MustCompile(pattern).FindAllSubmatch(text, -1) {
			found = append(found, string(match[1]))
		}
		return found
	}
	source, err := os.ReadFile("code.go")
	if err != nil {
		t.Fatal(err)
	}
	manual, err := os.ReadFile("../../../docs/reference/nodes.md")
	if err != nil {
		t.Fatal(err)
	}

	codes := find(source, `Code = "(.+?)"`)
	table := regexp.MustCompile(`\| Problems of \| Codes \|\n(\|.*\n)+`).Find(manual)
	if diff := cmp.Diff(codes, find(table, "`(.+?)`")); diff != "" || len(codes) == 0 {
		t.Errorf("the manual's table differs from the %d codes (-code +manual):\n%s", len(codes), diff)
	}
}
