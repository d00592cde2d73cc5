package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// The files with the exceptions. Their headers have the rules.
const (
	brokenList = "broken.txt"
	addedList  = "added.txt"
)

// readList returns the entries of a list. It consists of paragraphs: a reason in lines that begin with "#", and then
// its entries, one per line.
func readList(dir, name string) (entries []string, _ error) {
	text, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		return nil, err
	}
	hasReason := false
	for i, line := range strings.Split(string(text), "\n") {
		line = strings.TrimSpace(line)
		comment, isComment := strings.CutPrefix(line, "#")
		switch {
		case line == "":
			hasReason = false
		case isComment:
			hasReason = hasReason || comment != ""
		case !hasReason:
			return nil, fmt.Errorf("%s:%d: %q has no reason: begin its paragraph with a comment", name, i+1, line)
		case slices.Contains(entries, line):
			return nil, fmt.Errorf("%s:%d: %q is listed twice", name, i+1, line)
		default:
			entries = append(entries, line)
		}
	}
	return entries, nil
}

// entryFor returns the entry of brokenList for an incompatible change. It leaves out the old and the new type, whose
// names change when they move.
func entryFor(change string) string {
	entry, _, _ := strings.Cut(change, " from ")
	return entry
}
