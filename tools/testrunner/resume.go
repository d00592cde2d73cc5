package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/meshswarm/meshswarm/internal/jsonfile"
)

// earlierDir is where the results of passed stages wait until a resumed run reaches them. So a report has no stage that
// has left the plan, and an interrupted run loses none.
const earlierDir = "earlier"

var errNotPassed = errors.New("the stage has not passed")

// resume empties dir of results, and sets those aside that the next run can reuse.
func resume(dir string, strict bool) error {
	var stages []stage
	for _, file := range resultFiles(dir) {
		var s stage
		if jsonfile.Read(file, &s) == nil { // a crash may have damaged it
			stages = append(stages, s)
		}
	}
	earlier := filepath.Join(dir, earlierDir)
	for _, s := range reusable(stages, strict) {
		if err := os.MkdirAll(earlier, 0o755); err != nil {
			return err
		}
		if err := os.Rename(resultOf(dir, s.Name), resultOf(earlier, s.Name)); err != nil {
			return err
		}
	}
	for _, file := range resultFiles(dir) {
		if err := os.Remove(file); err != nil {
			return err
		}
	}
	return nil
}

// reusable returns the stages that need not run again. A passed stage is repeated for a skipped test that no stage has
// run, if a failed preparation may be the cause, or if no other stage is left to satisfy the strict mode.
func reusable(stages []stage, strict bool) (kept []stage) {
	_, skipped := outcomes(stages)
	neverRan := func(r result) bool {
		_, found := skipped[r.name()]
		return found
	}
	onlySkipsFail := strict && !slices.ContainsFunc(stages, func(s stage) bool { return !s.passed() })
	for _, s := range stages {
		if s.Prepares || !s.passed() {
			continue
		}
		unprepared := slices.ContainsFunc(stages, func(p stage) bool {
			return p.Prepares && !p.passed() && p.Began.Before(s.Began)
		})
		if (unprepared || onlySkipsFail) && slices.ContainsFunc(s.Results, neverRan) {
			continue
		}
		kept = append(kept, s)
	}
	return kept
}

// reuse adds a stage that resume has set aside to the current run. It returns errNotPassed if there is none.
func reuse(dir, name string, progress io.Writer) error {
	err := os.Rename(resultOf(filepath.Join(dir, earlierDir), name), resultOf(dir, name))
	if errors.Is(err, fs.ErrNotExist) {
		return errNotPassed
	}
	if err != nil {
		return err
	}
	var s stage
	if err := jsonfile.Read(resultOf(dir, name), &s); err != nil {
		return err
	}
	s.Reused = true
	fmt.Fprintf(progress, "== %s: %s\n", name, s.verdict())
	return s.save(dir)
}
