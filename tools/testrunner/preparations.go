package main

import (
	"context"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/tools/testrunner/rows"
)

// preparationLimit ends a preparation that hangs. On a new machine they all download and compile at the same time.
const preparationLimit = time.Hour

// preparer meets the needs of rows, each once and in the background.
type preparer struct {
	recipes map[rows.Need]rows.Preparation
	// env is added to the environment of their commands.
	env      []string
	results  results
	progress io.Writer
	running  sync.WaitGroup

	mu sync.Mutex
	// outcomes has a function for each need that was asked for. It waits, and reports whether the need is met.
	outcomes map[rows.Need]func() bool
	// begun are the needs whose commands have begun, in that order.
	begun []rows.Need
}

func stageOf(need rows.Need) string { return "setup-" + string(need) }

// begin starts to meet a need, unless that has begun. The result waits, and reports whether the need is met.
func (p *preparer) begin(ctx context.Context, need rows.Need) (isMet func() bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.outcomes[need] == nil {
		p.outcomes[need] = sync.OnceValue(func() bool { return p.prepare(ctx, need) })
		outcome := p.outcomes[need]
		p.running.Go(func() { outcome() })
	}
	return p.outcomes[need]
}

// await reports whether all needs are met, once each of them is met or has failed.
func (p *preparer) await(ctx context.Context, needs []rows.Need) bool {
	var outcomes []func() bool
	for _, need := range needs {
		outcomes = append(outcomes, p.begin(ctx, need))
	}

	allMet := true
	for _, isMet := range outcomes {
		allMet = isMet() && allMet
	}
	return allMet
}

func (p *preparer) prepare(ctx context.Context, need rows.Need) bool {
	recipe := p.recipes[need]
	if !p.await(ctx, recipe.After) || ctx.Err() != nil {
		return false
	}

	p.mu.Lock()
	p.begun = append(p.begun, need)
	p.mu.Unlock()

	ctx, cancel := context.WithTimeoutCause(ctx, preparationLimit, overLimit(preparationLimit))
	defer cancel()
	command := rows.Command{Env: p.env, Args: []string{"bash", "-c", recipe.Do}}
	return runStage(ctx, p.results, stageOf(need), p.progress, command)
}

// stages returns the names of the preparations that have begun.
func (p *preparer) stages() (names []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, need := range p.begun {
		names = append(names, stageOf(need))
	}
	return names
}

// finish waits for the preparations, and ends what they have started, the last one first.
func (p *preparer) finish() {
	p.running.Wait()

	for _, need := range slices.Backward(p.begun) {
		script := p.recipes[need].Undo
		if script == "" {
			continue
		}
		cmd := exec.Command("bash", "-c", script)
		cmd.Env = append(cmd.Environ(), p.env...)
		if out, err := cmd.CombinedOutput(); err != nil {
			fmt.Fprintf(p.progress, "%s: %v\n%s", script, err, out)
		}
	}
}
