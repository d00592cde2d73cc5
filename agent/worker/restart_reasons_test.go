package worker_test

import (
	"testing"

	"github.com/meshswarm/meshswarm/agent/worker/workertest"
	"github.com/meshswarm/meshswarm/state"
)

// A status that the managers have missed keeps its reasons when the next process reports it again.
func TestReasonsAreReportedAfterRestart(t *testing.T) {
	n := newNode(t)
	at := workertest.NewTask("run")
	id := at.Task.ID
	n.assign(at)
	n.wait(id, "running started")
	n.engine.Exit(id, 2)
	n.wait(id, "failed started: task: non-zero exit (2)")
	n.start()
	before := len(n.reported(id))
	n.assign(at)
	n.poll(func() string {
		if len(n.reported(id)) == before {
			return "nothing was reported again"
		}
		return ""
	})

	n.mu.Lock()
	defer n.mu.Unlock()
	_, want := state.UnpackReasons(n.reports[id][before-1])
	if _, got := state.UnpackReasons(n.reports[id][before]); got != want || want == "" {
		t.Errorf("the reasons are %q, and were %q", got, want)
	}
}
