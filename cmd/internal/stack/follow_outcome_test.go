package stack

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

// followFor follows a deploy without a terminal. stateAfter returns its state at a time since the start.
func followFor(t *testing.T, o Options, stateAfter func(time.Duration) api.DeployProgress) (string, error) {
	var out strings.Builder
	plan := newPlan(&command.Program{Out: &out, Err: &out}, nil, &compose.Stack{Name: "shop"}, &o)
	plan.have = &stackState{}
	began := time.Now()
	err := plan.follow(t.Context(), stateAfter(0), func(context.Context, int, bool) (api.DeployProgress, error) {
		return stateAfter(time.Since(began)), nil
	})
	return out.String(), err
}

func TestLogHasOutcomesAndLongWaits(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		out, err := followFor(t, Options{}, func(after time.Duration) api.DeployProgress {
			web := api.ServiceProgress{Name: "web", Text: "converged", Ready: true}
			if after < 3*time.Second {
				web = api.ServiceProgress{Name: "web", Text: after.Truncate(time.Second).String()}
			}
			worker := api.ServiceProgress{Name: "worker", Text: "waits for the old task"}
			p := api.DeployProgress{Applied: true, Services: []api.ServiceProgress{web, worker}}
			if after > time.Minute {
				p.Phase, p.Outcome, p.Error = state.PhaseEnded, state.DeployFailed, "worker crashes"
				p.Failure = &state.DeployFailure{}
			}
			return p
		})

		if want := "web: converged\nworker: waits for the old task\n"; out != want {
			t.Errorf("the output is %q, want %q", out, want)
		}
		if err == nil || !strings.HasPrefix(err.Error(), "worker crashes") {
			t.Errorf("follow = %v, want the deploy's failure", err)
		}
	})
}

// The limit for a job that never ends does not count the time of the hooks before it.
func TestTasksTimeout(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		const hooksTake, limit = 2 * time.Minute, time.Minute
		began := time.Now()
		_, err := followFor(t, Options{tasksTimeout: limit}, func(after time.Duration) api.DeployProgress {
			return api.DeployProgress{Applied: after >= hooksTake, Services: []api.ServiceProgress{{Name: "job"}}}
		})

		if err == nil || !strings.Contains(err.Error(), "not all tasks run after 1m0s: job") {
			t.Errorf("follow = %v, want a timeout that names the job", err)
		}
		if took := time.Since(began).Truncate(time.Second); took != hooksTake+limit {
			t.Errorf("it gave up after %v, want %v", took, hooksTake+limit)
		}
	})
}
