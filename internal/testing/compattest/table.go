package compattest

import (
	"regexp"
	"strings"
)

// heading matches the name of a column. Columns are at least two spaces apart.
var heading = regexp.MustCompile(`\S+( \S+)*`)

// header returns the first line of an output if that is in capitals, as a table's is.
func header(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	if line != strings.ToUpper(line) || line == strings.ToLower(line) {
		return ""
	}
	return line
}

// Columns returns the names of a table's columns, or nil if the output is not a table.
func Columns(text string) []string { return heading.FindAllString(header(text), -1) }

// lostColumns returns the columns of a table that are gone, or in another position.
func lostColumns(was, now string) (lost []string) {
	current := Columns(now)
	for i, name := range Columns(was) {
		if i >= len(current) || current[i] != name {
			lost = append(lost, name)
		}
	}
	return lost
}

// Narrowed returns an output and, if it is a table, what it looked like before each of its columns was appended.
func Narrowed(text string) []string {
	forms := []string{text}
	starts := heading.FindAllStringIndex(header(text), -1)
	for i := 1; i < len(starts); i++ {
		var form strings.Builder
		for line := range strings.Lines(text) {
			row := []rune(strings.TrimSuffix(line, "\n"))
			last, end := min(starts[i-1][0], len(row)), min(starts[i][0], len(row))
			form.WriteString(string(row[:last]) + strings.TrimRight(string(row[last:end]), " ") + "\n")
		}
		forms = append(forms, form.String())
	}
	return forms
}
