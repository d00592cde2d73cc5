package compattest

import (
	"fmt"
	"slices"
)

// Output says what a script reads of a command's output.
type Output int

const (
	// Prose is for people, so it may change.
	Prose Output = iota
	// Data is read from standard output, line by line.
	Data
	// Streams is like Data, but standard error has data, too.
	Streams
	// JSON has to keep its fields and their types. The values differ from run to run.
	JSON
	// Table has to keep its columns, in their positions.
	Table
)

// Result is what a command has done, with placeholders for whatever is random.
type Result struct {
	Code           int
	Stdout, Stderr string
	// Audit has its entries in the audit log.
	Audit []string
}

// Compare returns the differences between the results of a command in a release and in a later version.
func Compare(command string, output Output, was, now Result) (found []Difference) {
	add := func(what string, was, now any) {
		found = append(found, Difference{command, what, fmt.Sprintf("was: %.2000q\nnow: %.2000q", was, now)})
	}
	if was.Code != now.Code {
		add(fmt.Sprintf("exit code %d, was %d", now.Code, was.Code), was.Stderr, now.Stderr)
		return found // all else follows from that
	}
	lostError := was.Code != 0 && was.Stderr != "" && now.Stderr == ""
	if lostError || (output == Streams && was.Stderr != now.Stderr) {
		add("standard error", was.Stderr, now.Stderr)
	}
	switch output {
	case Data, Streams:
		if !Keeps(was.Stdout, now.Stdout) {
			add("standard output", was.Stdout, now.Stdout)
		}
	case JSON:
		for _, field := range missing(Fields(was.Stdout), Fields(now.Stdout)) {
			add("field "+field, was.Stdout, now.Stdout)
		}
		if hasValuePerLine(was.Stdout) && !hasValuePerLine(now.Stdout) {
			add("one value per line", was.Stdout, now.Stdout)
		}
	case Table:
		for _, column := range lostColumns(was.Stdout, now.Stdout) {
			add("column "+column, was.Stdout, now.Stdout)
		}
	}
	for _, entry := range missing(was.Audit, now.Audit) {
		add("audit entry "+entry, was.Audit, now.Audit)
	}
	return found
}

// missing returns the elements of was that now lacks, each once.
func missing(was, now []string) (lost []string) {
	for _, element := range was {
		if !slices.Contains(now, element) && !slices.Contains(lost, element) {
			lost = append(lost, element)
		}
	}
	return lost
}
