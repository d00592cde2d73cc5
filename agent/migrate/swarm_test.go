package migrate

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/rafttest"
	"github.com/meshswarm/meshswarm/state"
)

var began = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

// oldStore returns a store whose objects were created at began.
func oldStore(t *testing.T, objects ...state.Object) (*state.Store, state.Propose) {
	t.Helper()
	store := state.New()
	propose := rafttest.NewProposer(store).Propose

	batch := state.Batch{Time: began}
	for _, o := range objects {
		batch.Ops = append(batch.Ops, state.Op{Action: state.Create, Object: o})
	}
	if _, err := propose(t.Context(), batch); err != nil {
		t.Fatal(err)
	}
	return store, propose
}

func mustMigrate(t *testing.T, store *state.Store, propose state.Propose) {
	t.Helper()
	if err := Swarm(t.Context(), store, propose); err != nil {
		t.Fatal(err)
	}

	index := store.Index()
	if err := Swarm(t.Context(), store, propose); err != nil || store.Index() != index {
		t.Errorf("the second migration wrote %d entries, and returned %v", store.Index()-index, err)
	}
}

func TestLevelRisesWhileOldNodesAreDown(t *testing.T) {
	for level := range state.Level + 1 {
		down := &state.Node{ID: "down", Status: swarm.NodeStatus{State: swarm.NodeStateDown}}
		state.SetProgram(&down.Description, state.Program{Level: level})
		store, propose := oldStore(t, &state.Cluster{ID: "swarm", Level: level}, down)

		mustMigrate(t, store, propose)
		if got, want := store.View().Cluster().Level, max(level, state.Oldest); got != want {
			t.Errorf("level %d became %d, want %d", level, got, want)
		}
	}
}

// No node may learn of the level at which paths inherit guards without learning which routes stay open.
func TestLevelRisesWithOpenRoutes(t *testing.T) {
	for level := range state.Level + 1 {
		cluster := &state.Cluster{ID: "swarm", Level: level}
		web := &state.Service{ID: "web"}
		web.Spec.Name = "web"
		web.Spec.Labels = map[string]string{state.LabelWeb: "a.test:80,auth=users a.test/hook:80 b.internal:80"}
		store, propose := oldStore(t, cluster, web)

		var want []string
		if level < 7 {
			want = []string{"a.test/hook", "b.internal"}
		}
		check := func() {
			v := store.View()
			if got := v.AssignedWeb(web).Open; !v.AwaitsMigration() && !slices.Equal(got, want) {
				t.Errorf("from level %d, the nodes get the open routes %q, want %q", level, got, want)
			}
		}

		mustMigrate(t, store, func(ctx context.Context, b state.Batch) (uint64, error) {
			defer check()
			return propose(ctx, b)
		})
		if store.View().AwaitsMigration() {
			t.Errorf("the swarm of level %d still awaits its migration", level)
		}
		check()
	}
}

func TestDeploysOfCommands(t *testing.T) {
	applied := began.Add(time.Second)
	updateAt := func(at time.Time, is swarm.UpdateState) *swarm.UpdateStatus {
		return &swarm.UpdateStatus{State: is, StartedAt: &at, Message: "it exits"}
	}

	for _, c := range []struct {
		name      string
		deploy    state.Deploy
		update    *swarm.UpdateStatus
		want      state.Outcome
		wantError string
	}{
		{name: "interrupted", want: state.DeployUnfinished},
		{name: "no update", deploy: state.Deploy{Applied: applied}, want: state.DeploySucceeded},
		{name: "updating", deploy: state.Deploy{Applied: applied}, update: updateAt(applied, swarm.UpdateStateUpdating),
			want: state.DeploySucceeded},
		{name: "paused", deploy: state.Deploy{Applied: applied}, update: updateAt(applied, swarm.UpdateStatePaused),
			want: state.DeployFailed, wantError: "service shop_web: it exits"},
		{name: "rolled back", deploy: state.Deploy{Applied: applied},
			update: updateAt(applied, swarm.UpdateStateRollbackCompleted),
			want:   state.DeployFailed, wantError: "service shop_web: it exits"},
		{name: "an earlier update failed", deploy: state.Deploy{Applied: applied},
			update: updateAt(began.Add(-time.Hour), swarm.UpdateStatePaused), want: state.DeploySucceeded},
		{name: "a later update failed", deploy: state.Deploy{Applied: applied},
			update: updateAt(began.Add(time.Hour), swarm.UpdateStatePaused), want: state.DeploySucceeded},
		{name: "has an outcome", deploy: state.Deploy{Applied: applied, Outcome: state.DeploySuperseded},
			want: state.DeploySuperseded},
		{name: "the leader carries it out", deploy: state.Deploy{Run: &state.DeployRun{}}},
	} {
		t.Run(c.name, func(t *testing.T) {
			spec := swarm.ServiceSpec{Name: "shop_web"}
			d := c.deploy
			d.Stack = "shop"
			d.Number = 1
			d.Services = []state.DeployedService{{Spec: spec}}
			store, propose := oldStore(t, &d, &state.Service{ID: "web", Spec: spec, UpdateStatus: c.update})

			mustMigrate(t, store, propose)
			if got := store.View().Deploys("shop")[0]; got.Outcome != c.want || got.Error != c.wantError {
				t.Errorf("got %q with %q, want %q with %q", got.Outcome, got.Error, c.want, c.wantError)
			}
		})
	}
}

// The API accepts changes while the migration runs.
func TestConcurrentChangeIsKept(t *testing.T) {
	store, propose := oldStore(t, &state.Cluster{ID: "swarm", Level: 1})
	rename := func(ctx context.Context, b state.Batch) (uint64, error) {
		if cluster := store.View().Cluster().Clone(); cluster.Spec.Name == "" {
			cluster.Spec.Name = "renamed"
			if _, err := propose(ctx, state.Batch{Ops: []state.Op{update(cluster)}}); err != nil {
				t.Fatal(err)
			}
		}
		return propose(ctx, b)
	}

	mustMigrate(t, store, rename)
	if got := store.View().Cluster(); got.Spec.Name != "renamed" || got.Level != state.Oldest {
		t.Errorf("the swarm has the name %q and level %d, want both changes", got.Spec.Name, got.Level)
	}
}

func TestOneFailureHoldsNothingBack(t *testing.T) {
	store, propose := oldStore(t, &state.Deploy{Stack: "large", Number: 1}, &state.Deploy{Stack: "small", Number: 1})
	refuseLarge := func(ctx context.Context, b state.Batch) (uint64, error) {
		if strings.HasPrefix(b.Ops[0].Object.Key(), "large") {
			return 0, state.ErrTooLarge
		}
		return propose(ctx, b)
	}

	err := Swarm(t.Context(), store, refuseLarge)
	if !errors.Is(err, state.ErrTooLarge) || !strings.Contains(err.Error(), "deploy large/") {
		t.Errorf("got %v, want an error that names the large deploy", err)
	}
	if store.View().Deploys("small")[0].Outcome == "" {
		t.Error("the small deploy has no outcome")
	}
}
