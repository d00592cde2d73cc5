// Package compattest compares what a release has printed with what a later version prints, as a script would read it.
// JSON may gain fields, and a table may gain columns at its end. The tests of cmd/meshswarm and integration/compat run
// the commands.
package compattest

import "slices"

// Difference is a change that can break a script.
type Difference struct {
	// Command and What identify it, and are the same in every run. Detail is for the reader of a failure.
	Command, What, Detail string
}

// String returns the difference's line in a list of accepted differences.
func (d Difference) String() string { return d.Command + " => " + d.What }

// Keeps reports whether an output has the same data as before, apart from new JSON fields and new last columns.
func Keeps(was, now string) bool {
	if slices.Contains(Narrowed(now), was) {
		return true
	}
	old, oldErr := decode(was)
	current, currentErr := decode(now)
	if oldErr != nil || currentErr != nil {
		return false
	}
	return hasValuePerLine(was) == hasValuePerLine(now) && includes(current, old)
}
