package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/tools/testrunner/rows"
)

// longLimit replaces the limit of a row in `make test-long`.
const longLimit = 3 * time.Hour

// session is one call of `make test-all`.
type session struct {
	table   []rows.Row
	recipes map[rows.Need]rows.Preparation
	limit   time.Duration
	isLong  bool
	results results
	out     io.Writer
}

// runTable runs rows of the table in the working directory. dir has the results of that commit.
func runTable(ctx context.Context, dir string, words []string, out io.Writer) error {
	s := session{table: rows.Table, recipes: rows.Preparations, limit: rows.Limit, results: results{dir}, out: out}
	if os.Getenv("MESHSWARM_TEST_LONG") != "" {
		s.isLong = true
		s.limit = longLimit
	}

	chosen, err := choose(s.table, s.recipes, words, s.results)
	if err != nil {
		return err
	}
	if os.Geteuid() != 0 {
		return errors.New("these tests need root, for their networks, accounts and engines; `make test` does not")
	}
	return s.run(ctx, chosen)
}

func (s session) run(ctx context.Context, chosen choice) error {
	scratch, err := os.MkdirTemp("", "meshswarm-run-") // a short path, because it will contain sockets
	if err != nil {
		return err
	}
	defer os.RemoveAll(scratch)
	runner, err := s.newRunner(scratch)
	if err != nil {
		return err
	}

	// No result of an earlier run may stand in for a row that this one does not reach.
	for _, row := range chosen.pending {
		if err := s.results.clear(row.Name); err != nil {
			return err
		}
	}
	runner.run(ctx, chosen.batches(s.table))

	return s.report(chosen, runner.preparer.stages())
}

func (s session) newRunner(scratch string) (*rowRunner, error) {
	checkout, err := os.Getwd()
	if err != nil {
		return nil, err
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	tests, err := rows.Read(os.DirFS(checkout))
	if err != nil {
		return nil, err
	}

	engineDir := filepath.Join(scratch, "engine")
	return &rowRunner{
		shared: rows.Run{Checkout: checkout, EngineDir: engineDir, Guard: "'" + self + "' guard", Long: s.isLong},
		tests:  tests,
		guard:  []string{self, "guard"},
		limit:  s.limit,
		preparer: &preparer{
			recipes:  s.recipes,
			env:      []string{"SCRATCH=" + scratch, "ENGINE_DIR=" + engineDir},
			results:  s.results,
			progress: s.out,
			outcomes: map[rows.Need]func() bool{},
		},
		results:  s.results,
		progress: s.out,
	}, nil
}

func (s session) report(chosen choice, preparations []string) error {
	var stages []stage
	for _, name := range preparations {
		stages = append(stages, s.results.of(name))
	}

	isExcused := chosen.isExcused
	for _, row := range chosen.reported {
		result := s.results.of(row.Name)
		result.isEarlier = !chosen.isPending(row)
		stages = append(stages, result)
		if !result.passed() {
			isExcused = anyReason // it might have run the tests that the others have skipped
		}
	}

	open := slices.DeleteFunc(slices.Clone(s.table), func(row rows.Row) bool { return s.results.hasPassed(row.Name) })
	progress := fmt.Sprintf("%d of %d rows have passed on this commit", len(s.table)-len(open), len(s.table))
	fmt.Fprintf(s.out, "\ntest: %s\n", strings.Join(append(chosen.notes, progress), "\ntest: "))
	return summarize(s.results.dir, stages, isExcused, s.out)
}
