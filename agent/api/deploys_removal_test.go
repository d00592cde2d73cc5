package api

import (
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/raft/state"
)

// `docker stack rm` only removes services. The last one takes the history with it, unless a deploy has removed it.
func TestHistoryEndsWithLastService(t *testing.T) {
	fc, c := startManager(t)
	setLevel(t, fc, state.DeployLevel)
	ctx, api := t.Context(), ownapi.New(c)
	done, failed := ownapi.DeployEnd{Applied: true}, ownapi.DeployEnd{Error: "no luck"}
	create(t, c, spec("bystander", withLabel(state.LabelStack, "other")))
	// Each stack runs the services a and b. deployed are those of its last deploy.
	for stack, tt := range map[string]struct {
		deployed, removed string
		end               ownapi.DeployEnd
		kept              bool
	}{
		"one-service":             {deployed: "a b", end: done, removed: "a", kept: true},
		"all-services":            {deployed: "a b", end: done, removed: "a b"},
		"last-added-by-hand":      {deployed: "a", end: done, removed: "a b"},
		"after-a-failure":         {deployed: "c", end: failed, removed: "a b"},
		"after-an-interruption":   {deployed: "a b", removed: "a b"},
		"deploy-replaces-all":     {deployed: "c", removed: "a b", kept: true},
		"deploy-removes-them-all": {removed: "a b", kept: true},
	} {
		t.Run(stack, func(t *testing.T) {
			inStack := withLabel(state.LabelStack, stack)
			create(t, c, spec(stack+"_a", inStack))
			create(t, c, spec(stack+"_b", inStack))
			var entry ownapi.DeploySpec
			for name := range strings.FieldsSeq(tt.deployed) {
				entry.Services = append(entry.Services, state.DeployedService{Spec: spec(stack+"_"+name, inStack)})
			}
			for _, end := range []ownapi.DeployEnd{done, tt.end} {
				var err error
				if end.Number, err = api.CreateDeploy(ctx, stack, entry); err != nil {
					t.Fatal(err)
				}
				if err := api.EndDeploy(ctx, stack, end); err != nil {
					t.Fatal(err)
				}
			}
			for name := range strings.FieldsSeq(tt.removed) {
				if err := c.ServiceRemove(ctx, stack+"_"+name); err != nil {
					t.Fatal(err)
				}
			}
			want := 0
			if tt.kept {
				want = 2
			}
			if history, err := api.Deploys(ctx, stack); err != nil || len(history) != want {
				t.Errorf("%d entries (%v), want %d", len(history), err, want)
			}
		})
	}
}
