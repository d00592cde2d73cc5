// Package output prints for users: tables, progress, and streams that show control characters as text.
package output

import (
	"cmp"
	"regexp"
	"sort"
	"strings"
	"time"

	"github.com/docker/go-units"
)

// Ellipsis cuts a text to a width.
func Ellipsis(s string, width int) string {
	letters := []rune(s)
	if len(letters) <= width {
		return s
	}
	return string(letters[:width-1]) + "…"
}

var bareShellWord = regexp.MustCompile(`^[\w@%+=:,./-]+$`)

// ShellWord quotes a word of a command that a person is to copy, if a shell would change it.
func ShellWord(word string) string {
	if bareShellWord.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// Ago formats a time in the past, such as "2 hours ago".
func Ago(t time.Time) string { return units.HumanDuration(time.Since(t)) + " ago" }

// JoinLabels formats labels for tables.
func JoinLabels(labels map[string]string) string {
	pairs := make([]string, 0, len(labels))
	for k, v := range labels {
		pairs = append(pairs, k+"="+v)
	}
	sort.Strings(pairs)
	return strings.Join(pairs, ",")
}

// Plural adds an s to a word, unless n is 1.
func Plural(n int, word string) string {
	if n == 1 {
		return word
	}
	return word + "s"
}

// OrDash returns "-" for an empty cell.
func OrDash(s string) string { return cmp.Or(s, "-") }

// OneLine replaces each run of white space by one space.
func OneLine(s string) string { return strings.Join(strings.Fields(s), " ") }
