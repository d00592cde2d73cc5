package control

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

func (w *world) audit(e api.AuditEntry) {
	w.mu.Lock()
	defer w.mu.Unlock()
	line := fmt.Sprintf("%s %s[%s]: %s %s %d", e.Who, e.Via, e.From, e.Action, e.Object, e.Status)
	w.audited = append(w.audited, line)
}

func (w *world) takeAudited() []string {
	w.pass(time.Millisecond) // the entries follow their commit
	w.mu.Lock()
	defer w.mu.Unlock()
	taken := w.audited
	w.audited = nil
	return taken
}

func TestAuditNamesNoWrongAddress(t *testing.T) {
	var a deployAudit
	d := &state.Deploy{Stack: testStack, Number: 1, User: ada.who}
	want := func(when, via, from string) {
		t.Helper()
		if e := a.entry(d, time.Time{}); e != (api.AuditEntry{Who: ada.who, Via: via, From: from}) {
			t.Errorf("%s: %+v", when, e)
		}
	}
	a.expect(d, ada)
	a.expect(d, submitter{who: "bob", via: "socket"})
	want("beside another user", ada.via, ada.from)
	withdraw := a.expect(d, submitter{who: ada.who, via: "socket"})
	want("beside the same user", viaDeploy, "")
	withdraw()
	want("after that request has lost", ada.via, ada.from)
	a.forgetEnded(d)
	want("when the number is used again", viaDeploy, "")
	a.expect(d, submitter{who: ada.who})
	want("through a manager that names only the user", viaDeploy, "")
}

// failingCluster fails the proposals that change a service.
type failingCluster struct {
	worldCluster
	err error
}

func (c failingCluster) Propose(ctx context.Context, b state.Batch) (uint64, error) {
	if slices.ContainsFunc(b.Ops, func(op state.Op) bool { return op.Object.Kind() == state.KindService }) {
		return 0, c.err
	}
	return c.worldCluster.Propose(ctx, b)
}

func TestAuditOfFailedCommit(t *testing.T) {
	for failure, want := range map[error][]string{
		state.ErrSequence:        nil,
		context.DeadlineExceeded: {"ada access[192.0.2.7]: service create web 0"},
	} {
		bubbletest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			w.endTerm()
			_, err := w.submit("web=app:1")
			d := deployRunner{Backend: w.backend}
			for moved := true; moved && err == nil; {
				moved, err = d.step(t.Context(), failingCluster{worldCluster{w: w}, failure}, testStack)
			}
			if got := w.takeAudited(); err != failure || !slices.Equal(got, want) {
				t.Errorf("after %v: %q, want %q after %v", err, got, want, failure)
			}
		})
	}
}
