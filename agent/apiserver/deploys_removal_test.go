package apiserver

import (
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

// `docker stack rm` only removes services. The last one takes the history with it.
func TestHistoryEndsWithLastService(t *testing.T) {
	fc, c := startManager(t)
	create(t, c, spec("bystander", withLabel(state.LabelStack, "other")))
	// Each stack runs the services a and b.
	for stack, tt := range map[string]struct {
		last        state.Outcome
		removed     string
		wantEntries int
	}{
		"one-service":           {state.DeploySucceeded, "a", 2},
		"all-services":          {state.DeploySucceeded, "a b", 0},
		"after-a-failure":       {state.DeployFailed, "a b", 0},
		"after-an-interruption": {state.DeployUnfinished, "a b", 0},
	} {
		t.Run(stack, func(t *testing.T) {
			create(t, c, stackSpec(stack, "a"))
			create(t, c, stackSpec(stack, "b"))
			storeHistory(t, fc, stack, state.DeploySucceeded, tt.last)

			for name := range strings.FieldsSeq(tt.removed) {
				if err := c.ServiceRemove(t.Context(), stack+"_"+name); err != nil {
					t.Fatal(err)
				}
			}

			if history, err := api.New(c).Deploys(t.Context(), stack); err != nil || len(history) != tt.wantEntries {
				t.Errorf("%d entries (%v), want %d", len(history), err, tt.wantEntries)
			}
		})
	}
}
