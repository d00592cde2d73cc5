package apiserver

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

// storeHistory gives a stack a history with these outcomes.
func storeHistory(t *testing.T, fc *fakeCluster, stack string, outcomes ...state.Outcome) {
	t.Helper()
	for i, outcome := range outcomes {
		d := &state.Deploy{Stack: stack, Number: i + 1, Outcome: outcome}
		fc.apply(t, state.Op{Action: state.Create, Object: d})
	}
}

func TestHistoryOfAStack(t *testing.T) {
	fc, c := startManager(t)
	ctx, own := t.Context(), api.New(c)
	want := func(outcomes string) []state.Deploy {
		t.Helper()
		history, err := own.Deploys(ctx, "shop")
		got := ""
		for _, d := range history {
			got += fmt.Sprintf("%d:%.4s ", d.Number, d.Outcome)
		}
		if err != nil || got != outcomes {
			t.Fatalf("the history is %q (%v), want %q", got, err, outcomes)
		}
		return history
	}

	request := deployOf(stackSpec("shop", "web"))
	_, err := own.SubmitDeploy(ctx, "shop2", request)
	wantText(t, err, "is not a service of stack shop2")

	const notMigrated = ""
	failures := slices.Repeat([]state.Outcome{state.DeployFailed}, state.MaxDeploys-2)
	storeHistory(t, fc, "shop",
		slices.Concat([]state.Outcome{state.DeploySucceeded}, failures, []state.Outcome{notMigrated})...)
	want("1:succ 2:fail 3:fail 4:fail 5:fail 6:fail 7:fail 8:fail 9:fail 10:unfi ")

	if _, err := own.SubmitDeploy(ctx, "shop", request); err != nil {
		t.Fatal(err)
	}
	history := want("1:succ 3:fail 4:fail 5:fail 6:fail 7:fail 8:fail 9:fail 10:unfi 11:in p ")
	if history[len(history)-1].User == "" {
		t.Error("the deploy does not name its user")
	}

	polltest.Until(t, "the deploy's service", func() bool { return fc.store.View().ServiceByName("shop_web") != nil })
	if err := own.RemoveDeploys(ctx, "shop"); err != nil {
		t.Fatal(err)
	}
	want("")
}

func TestRollbackRunsNoHook(t *testing.T) {
	fc, c := startManager(t)
	hook := addLabel(state.LabelPreStart, "migrate")
	s := inspect(t, c, create(t, c, stackSpec("new", "web", hook)))
	if s.UpdateStatus == nil || s.UpdateStatus.Message != state.PreStartRuns {
		t.Errorf("a new service with a hook has the status %+v", s.UpdateStatus)
	}

	create(t, c, stackSpec("shop", "web"))
	for _, stack := range []string{"shop", "gone"} {
		storeHistory(t, fc, stack, state.DeploySucceeded)
		request := deployOf(stackSpec(stack, "web", hook))
		request.Services[0].Spec.TaskTemplate.ContainerSpec.Args = []string{"earlier"}
		request.Restores = 1
		if _, err := api.New(c).SubmitDeploy(t.Context(), stack, request); err != nil {
			t.Fatal(err)
		}

		var got *state.Service
		polltest.Until(t, "the rollback of "+stack, func() bool {
			got = fc.store.View().ServiceByName(stack + "_web")
			return got != nil && len(got.Spec.TaskTemplate.ContainerSpec.Args) > 0
		})
		if got.PreStart != nil {
			t.Errorf("%s waits for %+v", got.Spec.Name, got.PreStart)
		}
	}
}

// TestRenewLogin: a job gets a login without running again, and no other registry gets that login.
func TestRenewLogin(t *testing.T) {
	fc, c := startManager(t)
	for previous, want := range map[string]string{"reg.example/app:0": authHeader("new"), "other.example/app:0": ""} {
		job := spec(previous[:3])
		job.Mode = swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{}}
		job.TaskTemplate.ContainerSpec.Image = previous
		s := inspect(t, c, create(t, c, job))
		s.Spec.TaskTemplate.ContainerSpec.Image = "reg.example/app:1"
		if _, err := c.ServiceUpdate(t.Context(), s.ID, s.Version, s.Spec, swarm.ServiceUpdateOptions{}); err != nil {
			t.Fatal(err)
		}
		before, own := inspect(t, c, s.ID), api.New(c)
		for _, auth := range []string{authHeader("new"), ""} {
			if err := own.RenewLogin(t.Context(), s.ID, "reg.example/app:1", auth); err != nil {
				t.Fatal(err)
			}
		}
		wantText(t, own.RenewLogin(t.Context(), s.ID, "app:1", authHeader("hub")), "does not run docker.io/library/app")
		got := fc.store.View().Service(s.ID)
		if got.RegistryAuth != authHeader("new") || got.PreviousRegistryAuth != want ||
			!state.SameJSON(before, inspect(t, c, s.ID)) {
			t.Errorf("after %s: %+v", previous, got)
		}
	}
}

func TestOneOffCommand(t *testing.T) {
	fc, c := startManager(t)
	ctx, own, id := t.Context(), api.New(c), create(t, c, spec("web"))
	command := api.OneOffSpec{Command: []string{"sh"}, Image: "other"}
	_, err := own.CreateOneOff(ctx, "web", api.OneOffSpec{})
	wantText(t, err, "needs a command line")
	var last api.OneOff
	for range 16 {
		if last, err = own.CreateOneOff(ctx, "web", command); err != nil {
			t.Fatal(err)
		}
	}
	_, err = own.CreateOneOff(ctx, "web", command)
	wantText(t, err, "which is the limit")
	task, _, err := c.TaskInspectWithRaw(ctx, last.TaskID)
	if err != nil || task.Labels[state.LabelHook] != "run" || task.DesiredState != swarm.TaskStateReady ||
		task.Spec.ContainerSpec.Image == "other" {
		t.Errorf("%+v, %v", task, err)
	}
	addTask(t, fc, id, "replica", 1, swarm.TaskStateRunning, swarm.TaskStateRunning)
	wantText(t, own.StopOneOff(ctx, "replica"), "is not a one-off command")
	wantText(t, own.RemoveOneOff(ctx, "replica"), "is not a one-off command")
	wantText(t, own.RemoveOneOff(ctx, last.TaskID), "has not ended")
	if err := errors.Join(own.StopOneOff(ctx, last.TaskID), own.RemoveOneOff(ctx, last.TaskID)); err != nil {
		t.Fatal(err)
	}
	if got := fc.store.View().Task(last.TaskID).DesiredState; got != swarm.TaskStateRemove {
		t.Errorf("a removed command should be %s", got)
	}
}

// TestOneOffLogDriver: the output of a command is not sent to the service's log collector.
func TestOneOffLogDriver(t *testing.T) {
	_, c := startManager(t)
	for driver, want := range map[string]string{"local": "local", "none": "none", "syslog": ""} {
		s := spec(driver)
		s.TaskTemplate.LogDriver = &swarm.Driver{Name: driver}
		create(t, c, s)
		made, err := api.New(c).CreateOneOff(t.Context(), driver,
			api.OneOffSpec{Command: []string{"sh"}})
		if err != nil {
			t.Fatal(err)
		}
		if task, _, err := c.TaskInspectWithRaw(t.Context(), made.TaskID); err != nil ||
			task.Spec.LogDriver.Name != want {
			t.Errorf("%s: %+v, %v", driver, task.Spec.LogDriver, err)
		}
	}
}
