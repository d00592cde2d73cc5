// Package output prints for users: tables, progress, and streams that show control characters as text.
package output

import (
	"cmp"
	"reflect"
	"sort"
	"strings"
	"time"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/go-units"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// Ellipsis cuts a text to a width.
func Ellipsis(s string, width int) string {
	letters := []rune(s)
	if len(letters) <= width {
		return s
	}
	return string(letters[:width-1]) + "…"
}

var bareShellWord = lazyregexp.New(`^[\w@%+=:,./-]+$`)

// ShellWord quotes a word of a command that a user is to copy, if a shell would change it.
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

// Table prints one row per item.
func Table[T any](c formatter.Context, header formatter.SubContext, items []T, row func(T) formatter.SubContext) error {
	var fields [][]string
	if c.Format.IsTable() {
		fields = templateField.FindAllStringSubmatch(string(c.Format), -1)
	}
	return c.Write(header, func(format func(formatter.SubContext) error) error {
		for _, item := range items {
			if err := format(printableCells(row(item), fields)); err != nil {
				return err
			}
		}
		return nil
	})
}

var templateField = lazyregexp.New(`\.([A-Z]\w*)`)

// cells is a row of a table, by the names of its fields.
type cells map[string]any

// FullHeader implements formatter.SubContext.
func (cells) FullHeader() any { return nil }

// printableCells returns the fields of a row with control characters escaped, so that a tab or a line break in a value
// cannot start a column or a row. If the template does more than read fields, it returns the row unchanged.
func printableCells(row formatter.SubContext, fields [][]string) formatter.SubContext {
	if len(fields) == 0 {
		return row
	}
	out := cells{}
	for _, field := range fields {
		get := reflect.ValueOf(row).MethodByName(field[1])
		if !get.IsValid() || get.Type().NumIn() != 0 || get.Type().NumOut() != 1 {
			return row
		}
		value := get.Call(nil)[0].Interface()
		if text, ok := value.(string); ok {
			value = Printable(text)
		}
		out[field[1]] = value
	}
	return out
}
