package sched

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/ownapi/allowlist"
	"github.com/meshswarm/meshswarm/internal/reason"
	"github.com/meshswarm/meshswarm/raft/state"
)

// checkViewer checks that a viewer sees why each task waits, in whichever scenario: what the API leaves of its error
// begins with the same words.
func (w *world) checkViewer() {
	if _, measuring := w.t.(*testing.B); measuring {
		return // reading all tasks after each step would cost more than the leader does
	}
	v := w.store.View()
	w.wasOlder = w.wasOlder || v.Level() < state.ReasonLevel
	if w.wasOlder {
		return
	}
	for _, s := range v.Services() {
		for _, t := range v.TasksByService(s.ID) {
			if t.Status.State != swarm.TaskStatePending || len(strings.Fields(t.Status.Err)) < 3 {
				continue
			}
			listed := swarm.Task{Status: t.Status}
			listed.Labels = reason.Labeled(nil, t.StatusErr())
			shown := allowlist.Copy(allowlist.Task, listed).Status.Err
			if !strings.HasPrefix(shown, strings.Join(strings.Fields(t.Status.Err)[:3], " ")) {
				w.t.Errorf("a viewer sees %q of %q", shown, t.Status.Err)
			}
		}
	}
}
