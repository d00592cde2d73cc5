package main

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/tools/testrunner/rows"
)

// rowRunner runs rows of the table in the working directory, which is a checkout of one commit.
type rowRunner struct {
	shared rows.Run
	// tests are all tests of the checkout.
	tests []rows.Test
	// guard is the command line of `runner guard`.
	guard    []string
	limit    time.Duration
	preparer *preparer
	results  results
	progress io.Writer
}

// run runs the rows, each in its turn, and continues after a failure.
func (r *rowRunner) run(ctx context.Context, batches [][]rows.Row) {
	var needs []rows.Need
	for _, row := range slices.Concat(batches...) {
		needs = append(needs, row.AllNeeds()...)
	}

	var idle sync.WaitGroup
	othersEnded := make(chan struct{})
	for _, batch := range batches {
		if ctx.Err() != nil {
			break
		}

		var busy sync.WaitGroup
		for _, row := range batch {
			if row.Turn == rows.Idle {
				idle.Go(func() { r.runRow(ctx, row, needs, othersEnded) })
			} else {
				busy.Go(func() { r.runRow(ctx, row, needs, nil) })
			}
		}
		busy.Wait()
	}

	close(othersEnded)
	idle.Wait()
	r.preparer.finish()
}

// runRow prepares and runs a row. allNeeds are those of the whole run. The row's limit counts from its start, or from
// the end of limitFrom if that is not nil.
func (r *rowRunner) runRow(ctx context.Context, row rows.Row, allNeeds []rows.Need, limitFrom <-chan struct{}) {
	if !r.prepare(ctx, row, allNeeds) || ctx.Err() != nil {
		return
	}
	commands, err := r.commands(row)
	if err != nil {
		fmt.Fprintf(r.progress, "FAIL  stage %s: %v\n", row.Name, err)
		return
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		if limitFrom != nil {
			<-limitFrom
		}
		select {
		case <-time.After(r.limit):
			cancel(overLimit(r.limit))
		case <-ctx.Done():
		}
	}()
	runStage(ctx, r.results, row.Name, r.progress, commands...)
}

// prepare reports whether the row's needs are met. The first row that needs anything begins all preparations, which go
// on beside rows without labs. Labs wait for all of them, so as to have the processors.
func (r *rowRunner) prepare(ctx context.Context, row rows.Row, allNeeds []rows.Need) bool {
	if len(row.AllNeeds()) == 0 {
		return true
	}

	for _, need := range allNeeds {
		r.preparer.begin(ctx, need)
	}
	if row.Setting.Engine != "" {
		r.preparer.await(ctx, allNeeds)
	}
	return r.preparer.await(ctx, row.AllNeeds())
}

// commands returns the row's commands, each under a guard that ends the processes which it leaves.
func (r *rowRunner) commands(row rows.Row) ([]rows.Command, error) {
	commands := row.Commands(r.shared, r.tests)
	if row.SkippedBy != "" {
		selection, err := skippedIn(filepath.Join(r.results.dir, bareDir))
		if err != nil {
			return nil, err
		}
		commands = append(commands, row.GoTest(r.shared, ".", selection...))
	}

	for i := range commands {
		commands[i].Args = slices.Concat(r.guard, commands[i].Args)
	}
	return commands, nil
}
