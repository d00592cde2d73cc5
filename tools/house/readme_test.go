package house

import (
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	// promise finds the list items that begin in bold, with their further lines.
	promise = regexp.MustCompile(`(?m)^- \*\*.*(\n  .*)*`)
	// evidence finds the comments that name tests, or the benchmark.
	evidence = regexp.MustCompile(`<!-- (Test\w+(?:, Test\w+)*|make bench[\w-]*) -->`)
	testName = regexp.MustCompile(`Test\w+`)
	// figure finds a link to a section of the measurements, with the figure that is its text.
	figure = regexp.MustCompile(`\[([^]]+)\]\(docs/reference/measurements\.md#([\w-]+)\)`)
	number = regexp.MustCompile(`\d+(\.\d+)?`)
)

// TestREADMEPromises: each promise of the README names its tests in a comment, and these tests exist.
func TestREADMEPromises(t *testing.T) {
	page, there := readDocuments(t, os.DirFS(root)).texts["README.md"], testNames(t)
	promises := promise.FindAllString(page, -1)
	if len(promises) < 5 {
		t.Errorf("found only %d promises", len(promises))
	}
	for _, text := range promises {
		if !evidence.MatchString(text) {
			t.Errorf("README.md has no comment like <!-- TestOne, TestTwo --> behind this promise:\n%s", text)
		}
	}
	for _, comment := range evidence.FindAllString(page, -1) {
		for _, name := range testName.FindAllString(comment, -1) {
			if !there[name] {
				t.Errorf("README.md names %s, which does not exist", name)
			}
		}
	}
}

// TestREADMEFigures: each figure of the README is in the section of the measurements that it links to.
func TestREADMEFigures(t *testing.T) {
	texts := readDocuments(t, os.DirFS(root)).texts
	sections := map[string]string{}
	for _, section := range strings.Split(texts["docs/reference/measurements.md"], "\n##")[1:] {
		sections[anchors("##" + section)[0]] = section
	}
	figures := figure.FindAllStringSubmatch(texts["README.md"], -1)
	if len(figures) < 4 {
		t.Errorf("found only %d figures", len(figures))
	}
	for _, m := range figures {
		if !slices.Contains(number.FindAllString(sections[m[2]], -1), number.FindString(m[1])) {
			t.Errorf("README.md says %q, but the section %s of the measurements does not", m[1], m[2])
		}
	}
}

// TestIndexesLinkEachPage: the front page of the manual lists its pages, except those of the reference, which has an
// index of its own, and those for contributors.
func TestIndexesLinkEachPage(t *testing.T) {
	texts := readDocuments(t, os.DirFS(root)).texts
	for name := range texts {
		if !strings.HasPrefix(name, "docs/") || path.Base(name) == "README.md" {
			continue
		}

		index := "docs/README.md"
		switch path.Dir(name) {
		case "docs/reference":
			index = "docs/reference/README.md"
		case "docs/contributing":
			index = "CONTRIBUTING.md"
		}

		target := strings.TrimPrefix(name, path.Dir(index)+"/")
		if !strings.Contains(texts[index], "]("+target+")") {
			t.Errorf("%s has no link to %s: add it to the list of pages", index, name)
		}
	}
}

// TestNewcomersPathIsShort: the README, the tutorial and the guides can be read in an evening.
func TestNewcomersPathIsShort(t *testing.T) {
	const maxGuides, maxWords = 11, 15_500
	guides, words := 0, 0
	for name, text := range readDocuments(t, os.DirFS(root)).texts {
		isGuide := strings.HasPrefix(name, "docs/guides/")
		if isGuide {
			guides++
		}
		if isGuide || name == "README.md" || name == "docs/tutorial.md" {
			words += len(strings.Fields(text))
		}
	}
	if guides > maxGuides || words > maxWords {
		t.Errorf("there are %d guides, and %d words with the README and the tutorial; the limits are %d and %d: "+
			"move what few users need to docs/reference", guides, words, maxGuides, maxWords)
	}
}
