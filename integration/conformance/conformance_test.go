package conformance

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// shortForm reports whether the run has to be quick.
func shortForm() bool { return testing.Short() || skiptest.Once() }

// TestSockets runs each case on each path.
func TestSockets(t *testing.T) {
	w := newWorld(t)
	runAtOnce(t, w.trials(together), func() {})
	for _, tr := range w.trials(inTurn) {
		t.Run(tr.name(), tr.judge)
	}
	runAtOnce(t, w.trials(entryNodeDies), func() { w.killAgent(t, entryNode) })
	runAtOnce(t, w.trials(remoteNodeDies), func() { w.killAgent(t, remoteNode) })
}

// trials returns the trials of a phase. Each has a port of its own.
func (w *world) trials(of phase) (all []*trial) {
	for i := range cases {
		c := &cases[i]
		if c.phase != of || (c.long && shortForm()) {
			continue
		}
		for _, p := range paths {
			if c.runsOn(p) {
				all = append(all, &trial{socketCase: c, path: p, ends: w.ends[p.name], port: p.firstPort() + i})
			}
		}
	}
	return all
}

// runAtOnce runs trials in parallel, however many there are, because they mostly wait. Once each has either ended or
// called awaitFault, it calls fault for those that wait.
func runAtOnce(t *testing.T, trials []*trial, fault func()) {
	var running, preparing sync.WaitGroup
	waiting, over := make(chan struct{}, len(trials)), make(chan struct{})
	preparing.Add(len(trials))
	for _, tr := range trials {
		prepared := sync.OnceFunc(preparing.Done)
		tr.awaitFault = func() {
			waiting <- struct{}{}
			prepared()
			<-over
		}
		running.Go(func() {
			defer prepared()
			t.Run(tr.name(), tr.judge)
		})
	}
	defer running.Wait()
	defer close(over)
	preparing.Wait()
	if len(waiting) > 0 {
		fault()
	}
}

// name returns "case/path", without the characters that get in the way of -run.
func (tr *trial) name() string {
	plain := strings.NewReplacer("`", "", ",", "", "'", "", "/", " ")
	return plain.Replace(tr.socketCase.name) + "/" + plain.Replace(tr.path.name)
}

// judge runs the trial, and compares its outcome with the kernel's and with the list.
func (tr *trial) judge(t *testing.T) {
	tr.t = t
	got := tr.run(tr)
	t.Log(got)
	listed := listedFor(tr.socketCase, tr.path)
	switch {
	case slices.Contains(forbidden, got):
		t.Errorf("forbidden: %q; the kernel: %q", got, tr.socketCase.kernel)
	case !tr.accepts(got):
		t.Errorf("not listed: %q; the kernel: %q", got, tr.socketCase.kernel)
	case got == tr.socketCase.kernel && listed != nil && !listed.sometimes:
		stale := fmt.Sprintf("%s is now as on the kernel: remove %q from the list", t.Name(), listed.outcomes)
		if shortForm() {
			fmt.Fprintln(t.Output(), "lab warning:", stale) // for the summary of the run
		} else {
			t.Error(stale)
		}
	}
}
