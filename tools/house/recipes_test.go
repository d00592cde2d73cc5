package house

import (
	"bytes"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// recipeTests names, by page and heading, the lab that runs each code block. The lab reads the block from the page with
// lab.Documented.
var recipeTests = map[string]map[string][]string{
	"docs/guides/backups.md": {
		"Set up off-site backups in S3":   {"TestPathsOfUnknownImages", "TestPathsOfUnknownImages", "TestManual"},
		"Verify that the backups restore": {"TestVerify", "TestVerify"},
		"Take a snapshot now":             {"TestManual"},
		"Roll back after a mistake":       {"TestManual"},
		"Return to a point in time":       {"TestRestoreRecipes"},
		"Restore one table":               {"TestRestoreRecipes"},
		"Restore one file":                {"TestManual"},
	},
	"docs/reference/databases.md": {
		"The example project":                         {"TestRecipes"},
		"Make a staging stack with production's data": {"TestRecipes", "TestRecipes", "TestRecipes"},
		"Upgrade PostgreSQL to a new major version":   {"TestRecipes", "TestRecipes", "TestRecipes", "TestRecipes"},
		"Change the database password":                {"TestRecipes"},
	},
}

// TestEveryRecipeHasALab: users copy these commands when their data is at stake, and CI runs few of the labs.
func TestEveryRecipeHasALab(t *testing.T) {
	texts, all := readDocuments(t, os.DirFS(root)).texts, sources(t)

	for page, headings := range recipeTests {
		tested := map[string]int{}
		for heading, tests := range headings {
			tested[heading] = len(tests)
			for _, test := range slices.Compact(slices.Clone(tests)) {
				if !readsHeading(all, test, heading) {
					t.Errorf("%s: no package has %s, and names the heading %q", page, test, heading)
				}
			}
		}

		if diff := cmp.Diff(tested, countBlocks(texts[page])); diff != "" {
			t.Errorf("%s has other code blocks than recipeTests: run each in a lab, and name that (-tests +page):\n%s",
				page, diff)
		}
	}
}

// readsHeading reports whether the package of a test has a heading as a string.
func readsHeading(all []source, test, heading string) bool {
	declaration := []byte("\nfunc " + test + "(")
	return slices.ContainsFunc(all, func(s source) bool {
		return s.integrationTest() && bytes.Contains(s.text, declaration) && hasString(all, s.dir(), heading)
	})
}

func hasString(all []source, dir, text string) bool {
	quoted := []byte(strconv.Quote(text))
	return slices.ContainsFunc(all, func(s source) bool { return s.dir() == dir && bytes.Contains(s.text, quoted) })
}

// headingOrBlock matches a heading, a block between fences, or an indented one.
var headingOrBlock = regexp.MustCompile("(?m)^#+ .*\n|^ *```.*\n(?s:.*?)```\n|(?:^    .*\n)+")

// countBlocks returns the number of code blocks under each heading that has some.
func countBlocks(page string) map[string]int {
	counts, heading := map[string]int{}, ""
	for _, match := range headingOrBlock.FindAllString(page, -1) {
		if strings.HasPrefix(match, "#") {
			heading = strings.Trim(match, "# \n")
		} else {
			counts[heading]++
		}
	}
	return counts
}

func TestCountBlocks(t *testing.T) {
	page := "# Text\n\nWords.\n\n## Two\n\n```sh\n# a comment\n    indented\n```\n\n    indented\n    twice\n"
	if got, want := countBlocks(page), map[string]int{"Two": 2}; !maps.Equal(got, want) {
		t.Errorf("countBlocks(%q) = %v, want %v", page, got, want)
	}
}
