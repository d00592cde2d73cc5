package lab

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// ResultsFile is the path of the document into which a benchmark writes its results, or "" for none.
var ResultsFile = flag.String("results", "", "document that gets the results of a benchmark")

// PutSection replaces the section of a document that has a heading, or adds it.
func PutSection(path, heading, text string) error {
	old, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	before, after, found := strings.Cut(string(old), "\n## "+heading+"\n")
	if _, next, more := strings.Cut(after, "\n## "); found && more {
		text += "\n## " + next
	}
	return os.WriteFile(path, []byte(strings.TrimRight(before, "\n")+"\n\n## "+heading+"\n"+text), 0o644)
}

// PutRow replaces the row of a table that the pattern matches.
func PutRow(path, pattern, row string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	old := regexp.MustCompile(pattern)
	if !old.Match(text) {
		return fmt.Errorf("%s has no row for the result: %s", path, row)
	}
	return os.WriteFile(path, old.ReplaceAllLiteral(text, []byte(row)), 0o644)
}

// Median returns the median of at least one value.
func Median(of []float64) float64 {
	of = slices.Sorted(slices.Values(of))
	return (of[(len(of)-1)/2] + of[len(of)/2]) / 2
}

// Number returns what the group of a pattern matches in a text.
func Number(b *testing.B, pattern, text string) float64 {
	b.Helper()
	found := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if found == nil {
		b.Fatalf("no %s in:\n%s", pattern, text)
	}
	value, err := strconv.ParseFloat(found[1], 64)
	if err != nil {
		b.Fatal(err)
	}
	return value
}
