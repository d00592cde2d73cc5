package control

import (
	"slices"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/state"
)

func (w *world) countParts() int { return len(w.store.View().ByIDPrefix(state.KindPart, "", 0)) }

// wantUndone deploys n services, and then a broken version of them.
func (w *world) wantUndone(n int, options string) {
	w.t.Helper()
	for _, image := range []string{"app:1", "app:missing"} {
		_, err := w.submit(manyServices(n, image+options))
		w.must(err)
		w.settle()
	}
	if p := deploy.Progress(w.history()[1], nil, 0); p.Outcome != state.DeployFailed || len(p.Undone) != n {
		w.t.Errorf("it has %s (%s), and %d services are undone", p.Outcome, p.Error, len(p.Undone))
	}
	v := w.store.View()
	for _, s := range v.Services() {
		if images := runningImages(v, s); !slices.Equal(images, []string{"app:1"}) {
			w.t.Errorf("service %s runs %v", s.Spec.Name, images)
		}
	}
}

func padding(size int) string { return " env=" + strings.Repeat("x", size) }

func TestLargeDeploy(t *testing.T) {
	for name, c := range map[string]struct {
		services int
		options  string
	}{
		"many services":                  {30, padding(32 << 10)},
		"services that fill a log entry": {2, padding(500 << 10)},
		"long logins":                    {40, " login=" + strings.Repeat("a", 40<<10)},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				w.wantUndone(c.services, c.options)

				// A commit that has lost against the scheduler leaves its parts to collectParts.
				abandoned := len(w.store.View().UnusedParts())
				for _, s := range w.store.View().Services() {
					w.must(w.backend.RemoveService(s.ID))
				}
				if n := w.countParts(); n > abandoned {
					t.Errorf("%d parts outlive the stack", n-abandoned)
				}

				w.pass(abandonedAfter + 2*collectEvery)
				if n := w.countParts(); n > 0 {
					t.Errorf("%d parts are never collected", n)
				}
			})
		})
	}
}

func TestAbandonedPartsAreCollected(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		_, err := w.submit(manyServices(2, "app:1"+padding(400<<10)))
		w.must(err)
		w.settle()
		used := w.countParts()
		w.must(w.propose(state.Op{Action: state.Create, Object: &state.Part{ID: "abandoned", Data: []byte("{")}}))
		w.elect()
		w.pass(abandonedAfter - collectEvery)
		if n := w.countParts(); used == 0 || n != used+1 {
			t.Errorf("there are %d parts, want the deploy's %d and the new one", n, used)
		}
		w.pass(3 * collectEvery)
		if n := w.countParts(); n != used {
			t.Errorf("there are %d parts, want the deploy's %d", n, used)
		}
	})
}

func TestHistoryOfLargeDeploys(t *testing.T) {
	request, err := parseServices("web=app:1" + padding(historyBytes/4))
	if err != nil {
		t.Fatal(err)
	}
	var history []*state.Deploy
	for i, outcome := range []state.Outcome{state.DeploySucceeded, "failed", "failed", "failed", "failed"} {
		history = append(history, &state.Deploy{Number: i + 1, Outcome: outcome, Services: request.Services})
	}
	var deleted []int
	for _, op := range makeRoom(history, &state.Deploy{Services: request.Services}) {
		deleted = append(deleted, op.Object.(*state.Deploy).Number)
	}
	if !slices.Equal(deleted, []int{2, 3, 4}) {
		t.Errorf("the deploys %v are deleted, want all but the successful and the current one", deleted)
	}
}

// A request can be large without any large spec.
func TestHistoryCountsWholeEntries(t *testing.T) {
	run := &state.DeployRun{Phase: state.PhaseEnded, Remove: []string{strings.Repeat("x", historyBytes/3)}}
	var history []*state.Deploy
	for i := range 3 {
		history = append(history, &state.Deploy{Number: i + 1, Outcome: state.DeploySucceeded, Run: run})
	}
	if deleted := makeRoom(history, &state.Deploy{Run: run}); len(deleted) != 2 {
		t.Errorf("%d deploys are deleted, want all but the last", len(deleted))
	}
}
