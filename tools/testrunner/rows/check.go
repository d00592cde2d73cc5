package rows

import (
	"fmt"
	"slices"
)

// Check returns what is wrong with a table: tests that no row runs whole, and rows that cannot do what they say.
func Check(table []Row, all []Test) (faults []string) {
	isRun := map[string]bool{}
	for i, row := range table {
		selected := row.Select(all)
		for _, fault := range slices.Concat(row.checkPlace(table[:i]), row.checkTests(selected, all)) {
			faults = append(faults, fmt.Sprintf("the row %s %s", row.Name, fault))
		}
		for _, test := range selected {
			if row.runsWhole(test) {
				isRun[test.String()] = true
			}
		}
	}

	for _, test := range all {
		if !isRun[test.String()] {
			faults = append(faults, fmt.Sprintf("no row runs all of %s", test))
		}
	}
	return faults
}

// runsWhole reports whether a selected test runs, rather than skipping itself or some of its parts.
func (r Row) runsWhole(test Test) bool {
	switch {
	case r.CI && (test.uses["skiptest.NotInCI"] || test.uses["skiptest.Once"]):
		return false
	case r.Tests.Short && test.uses["skiptest.Long"]:
		return false
	case r.Setting.Unprivileged && test.uses["lab.AsRoot"]:
		return false
	}
	return true
}

func (r Row) checkPlace(above []Row) (faults []string) {
	hasRow := func(name string) bool { return slices.ContainsFunc(above, func(a Row) bool { return a.Name == name }) }
	if hasRow(r.Name) {
		faults = append(faults, "exists twice")
	}
	if r.SkippedBy != "" && !hasRow(r.SkippedBy) {
		faults = append(faults, "is not below "+r.SkippedBy)
	}
	if r.Turn == Beside && (len(above) == 0 || above[len(above)-1].Turn == Exclusive) {
		faults = append(faults, "has no row to run beside")
	}
	return faults
}

func (r Row) checkTests(selected, all []Test) (faults []string) {
	for _, pattern := range r.Tests.Packages {
		// A part may leave a package to the other parts.
		whole := r
		whole.Tests.Of = 0
		if !slices.ContainsFunc(whole.Select(all), func(t Test) bool { return t.isIn(pattern) }) {
			faults = append(faults, "has no test in "+pattern)
		}
	}

	if r.Setting.Engine == "" && slices.ContainsFunc(selected, func(t Test) bool { return t.isLab }) {
		faults = append(faults, "has labs, but no engine")
	}

	// One filter serves all packages of a row.
	for _, other := range r.leftOut(selected, all) {
		if i := slices.IndexFunc(selected, func(t Test) bool { return t.Name == other.Name }); i >= 0 {
			faults = append(faults, fmt.Sprintf("cannot tell %s from %s: rename one", selected[i], other))
		}
	}
	return faults
}
