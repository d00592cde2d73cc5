package reason

import (
	"strings"
	"unicode"
)

// Clip shortens a text from another machine or a plugin to n bytes, and replaces control characters, so that it can be
// stored and shown in a terminal.
func Clip(s string, n int) string {
	more := ""
	if len(s) > n {
		s, more = s[:n], "…"
	}
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, strings.ToValidUTF8(s, "")) + more
}
