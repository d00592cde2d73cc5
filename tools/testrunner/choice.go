package main

import (
	"fmt"
	"os/exec"
	"path"
	"slices"

	"github.com/meshswarm/meshswarm/tools/testrunner/rows"
)

// The names for sets of rows.
const (
	allRows = "all"
	ciRows  = "ci"
)

// choice is the rows that a command line asks for.
type choice struct {
	// reported decide the run's result, and pending are those of them that have to run.
	reported, pending []rows.Row
	// isExcused says which tests may be skipped in all of them.
	isExcused excuse
	// notes say which rows are left out, and why.
	notes []string
}

// choose returns the rows for some words. A set of rows continues where earlier runs on the commit have left off. Rows
// that are named, or match a pattern, run in any case.
func choose(table []rows.Row, recipes map[rows.Need]rows.Preparation, words []string, r results) (choice, error) {
	if !slices.Equal(words, []string{allRows}) && !slices.Equal(words, []string{ciRows}) {
		return chooseNamed(table, words, r)
	}

	c := choice{isExcused: noReason}
	onlyCI := words[0] == ciRows
	if onlyCI {
		c.isExcused = leftToAll
	}

	for _, row := range table {
		if onlyCI && !row.CI {
			continue
		}
		if program := missingProgram(row, recipes); program != "" {
			c.notes = append(c.notes, fmt.Sprintf("the row %s is left out, because it needs %s", row.Name, program))
			continue
		}

		c.reported = append(c.reported, row)
		if !r.hasPassed(row.Name) {
			c.pending = append(c.pending, row)
		}
	}
	return c, nil
}

func missingProgram(row rows.Row, recipes map[rows.Need]rows.Preparation) string {
	for _, need := range row.AllNeeds() {
		program := recipes[need].Program
		if _, err := exec.LookPath(program); program != "" && err != nil {
			return program
		}
	}
	return ""
}

func chooseNamed(table []rows.Row, patterns []string, r results) (choice, error) {
	isChosen := map[string]bool{}
	for _, pattern := range patterns {
		matching := matchingRows(table, pattern)
		if len(matching) == 0 {
			return choice{}, noSuchRow(pattern)
		}

		for _, row := range matching {
			isChosen[row.Name] = true
			if _, hasRun := r.latest(row.SkippedBy); row.SkippedBy != "" && !hasRun {
				isChosen[row.SkippedBy] = true
			}
		}
	}

	chosen := slices.DeleteFunc(slices.Clone(table), func(row rows.Row) bool { return !isChosen[row.Name] })
	return choice{reported: chosen, pending: chosen, isExcused: anyReason}, nil
}

func noSuchRow(pattern string) error {
	return fmt.Errorf("there is no row %s: `make rows` lists them", pattern)
}

func matchingRows(table []rows.Row, pattern string) (matching []rows.Row) {
	for _, row := range table {
		if matches, _ := path.Match(pattern, row.Name); matches { // a malformed pattern matches nothing
			matching = append(matching, row)
		}
	}
	return matching
}

func (c choice) isPending(row rows.Row) bool {
	return slices.ContainsFunc(c.pending, func(p rows.Row) bool { return p.Name == row.Name })
}

// batches returns the pending rows in their order. Those that the table puts beside each other share a batch.
func (c choice) batches(table []rows.Row) [][]rows.Row {
	var batches [][]rows.Row
	for _, row := range table {
		if row.Turn != rows.Beside || len(batches) == 0 {
			batches = append(batches, nil)
		}
		if c.isPending(row) {
			last := &batches[len(batches)-1]
			*last = append(*last, row)
		}
	}
	return batches
}
