package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/meshswarm/meshswarm/internal/jsonfile"
)

// failedDir has the results and logs of earlier attempts that have failed.
const failedDir = "failed"

// results is the directory with the results of one commit's rows, from any number of runs.
type results struct{ dir string }

// latest returns a stage's last attempt. A result that a crash has damaged counts as none.
func (r results) latest(name string) (s stage, found bool) {
	err := jsonfile.Read(resultOf(r.dir, name), &s)
	return s, err == nil
}

func (r results) hasPassed(name string) bool {
	s, found := r.latest(name)
	return found && s.passed()
}

// clear makes room for a row's next attempt, and keeps the last one if it has failed.
func (r results) clear(name string) error {
	s, found := r.latest(name)
	if !found {
		return nil
	}
	if !s.hasFailed() {
		return os.Remove(resultOf(r.dir, name))
	}

	failed := filepath.Join(r.dir, failedDir)
	if err := os.MkdirAll(failed, 0o755); err != nil {
		return err
	}
	attempt := attemptName(name, len(r.failedAttempts(name))+1)
	return errors.Join(os.Rename(resultOf(r.dir, name), resultOf(failed, attempt)),
		os.Rename(logOf(r.dir, name), logOf(failed, attempt)))
}

func attemptName(row string, number int) string { return fmt.Sprint(row, ".", number) }

// failedAttempts returns the attempts that clear has kept, named like their files.
func (r results) failedAttempts(name string) (attempts []stage) {
	for {
		attempt := filepath.Join(failedDir, attemptName(name, len(attempts)+1))
		s, found := r.latest(attempt)
		if !found {
			return attempts
		}
		s.Name = attempt
		attempts = append(attempts, s)
	}
}

// of returns a stage for a report: its last attempt, with the failures of earlier ones.
func (r results) of(name string) stage {
	s, found := r.latest(name)
	if !found {
		return stage{Name: name, isMissing: true}
	}

	for _, attempt := range r.failedAttempts(name) {
		s.failedBefore = append(s.failedBefore, attempt.failures(r.dir)...)
	}
	return s
}
