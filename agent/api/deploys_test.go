package api

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/internal/control"
	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/raft/state"
)

func TestHistoryOfAStack(t *testing.T) {
	fc, c := startManager(t)
	ctx, api := t.Context(), ownapi.New(c)
	web := spec("shop_web", withLabel(state.LabelStack, "shop"))
	entry := ownapi.DeploySpec{Services: []state.DeployedService{{Spec: web}}}
	setLevel(t, fc, 3)
	if _, err := api.CreateDeploy(ctx, "shop", entry); !ownapi.NoHistory(err) {
		t.Fatalf("beside nodes of 0.3: %v", err)
	}
	setLevel(t, fc, state.DeployLevel)
	_, err := api.CreateDeploy(ctx, "shop2", entry)
	wantText(t, err, "is not a service of stack shop2")
	deploy := func(end ownapi.DeployEnd) {
		t.Helper()
		if end.Number, err = api.CreateDeploy(ctx, "shop", entry); err == nil {
			err = api.EndDeploy(ctx, "shop", end)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	want := func(outcomes string) {
		t.Helper()
		history, err := api.Deploys(ctx, "shop")
		got := ""
		for _, d := range history {
			got += fmt.Sprintf("%d:%.4s ", d.Number, d.Outcome)
		}
		if err != nil || got != outcomes || (len(history) > 0 && history[0].User == "") {
			t.Errorf("%s%v, want %s", got, err, outcomes)
		}
	}
	status := func(is swarm.UpdateState) {
		s := fc.store.View().ServiceByName("shop_web").Clone()
		history := fc.store.View().Deploys("shop")
		s.UpdateStatus = &swarm.UpdateStatus{State: is, StartedAt: &history[len(history)-1].Applied}
		fc.change(t, s)
	}

	deploy(ownapi.DeployEnd{Applied: true})
	want("1:succ ") // its service has been removed
	create(t, c, web)
	status(swarm.UpdateStateUpdating)
	want("1:in p ")
	status(swarm.UpdateStateCompleted)
	deploy(ownapi.DeployEnd{Applied: true})
	status(swarm.UpdateStatePaused)
	if s := inspect(t, c, "shop_web"); s.UpdateStatus != nil { // which an update resets
		if _, err := c.ServiceUpdate(ctx, s.ID, s.Version, s.Spec, swarm.ServiceUpdateOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	deploy(ownapi.DeployEnd{})
	want("1:succ 2:fail 3:unfi ")
	for range 9 {
		deploy(ownapi.DeployEnd{Error: "no luck"})
	}
	want("1:succ 4:fail 5:fail 6:fail 7:fail 8:fail 9:fail 10:fail 11:fail 12:fail ")
	if err := api.RemoveDeploys(ctx, "shop"); err != nil {
		t.Fatal(err)
	}
	want("")
}

func TestRestoreRunsNoHook(t *testing.T) {
	fc, c := startManager(t)
	setLevel(t, fc, state.DeployLevel)
	hooked := spec("web", withLabel(state.LabelPreStart, "migrate"))
	s := inspect(t, c, create(t, c, hooked))
	if s.UpdateStatus == nil || s.UpdateStatus.Message != state.PreStartRuns {
		t.Errorf("a new service with a hook has the status %+v", s.UpdateStatus)
	}
	hooked.TaskTemplate.ContainerSpec.Args = []string{"older"}
	for name, change := range map[string]ownapi.Change{"web": {ID: s.ID, Version: s.Version.Index}, "gone": {}} {
		hooked.Name = name
		change.Spec, _ = json.Marshal(hooked)
		if _, err := ownapi.New(c).RestoreService(t.Context(), name, change, ""); err != nil {
			t.Fatal(err)
		}
		if got := fc.store.View().ServiceByName(name); got.PreStart != nil || got.UpdateStatus != nil {
			t.Errorf("%s waits for %+v", name, got.PreStart)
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
		before, api := inspect(t, c, s.ID), ownapi.New(c)
		for _, auth := range []string{authHeader("new"), ""} {
			if err := api.RenewLogin(t.Context(), s.ID, "reg.example/app:1", auth); err != nil {
				t.Fatal(err)
			}
		}
		wantText(t, api.RenewLogin(t.Context(), s.ID, "app:1", authHeader("hub")), "does not run docker.io/library/app")
		got := fc.store.View().Service(s.ID)
		if got.RegistryAuth != authHeader("new") || got.PreviousRegistryAuth != want ||
			!state.SameJSON(before, inspect(t, c, s.ID)) {
			t.Errorf("after %s: %+v", previous, got)
		}
	}
}

func TestOneOffCommand(t *testing.T) {
	fc, c := startManager(t)
	ctx, api, id := t.Context(), ownapi.New(c), create(t, c, spec("web"))
	command := ownapi.OneOffSpec{Hook: state.Hook{Command: []string{"sh"}, Image: "other"}}
	setLevel(t, fc, 3)
	_, err := api.CreateOneOff(ctx, "web", command)
	wantText(t, err, "needs meshswarm 0.4 on all nodes")
	setLevel(t, fc, state.DeployLevel)
	_, err = api.CreateOneOff(ctx, "web", ownapi.OneOffSpec{})
	wantText(t, err, "needs a command line")
	var last ownapi.OneOff
	for range 16 {
		if last, err = api.CreateOneOff(ctx, "web", command); err != nil {
			t.Fatal(err)
		}
	}
	_, err = api.CreateOneOff(ctx, "web", command)
	wantText(t, err, "which is the limit")
	task, _, err := c.TaskInspectWithRaw(ctx, last.TaskID)
	if err != nil || task.Labels[state.LabelHook] != "run" || task.DesiredState != swarm.TaskStateReady ||
		task.Spec.ContainerSpec.Image == "other" {
		t.Errorf("%+v, %v", task, err)
	}
	addTask(t, fc, id, "replica", 1, swarm.TaskStateRunning, swarm.TaskStateRunning)
	wantText(t, api.StopOneOff(ctx, "replica"), "is not a one-off command")
	wantText(t, api.RemoveOneOff(ctx, "replica"), "is not a one-off command")
	wantText(t, api.RemoveOneOff(ctx, last.TaskID), "has not ended")
	if err := errors.Join(api.StopOneOff(ctx, last.TaskID), api.RemoveOneOff(ctx, last.TaskID)); err != nil {
		t.Fatal(err)
	}
	if got := fc.store.View().Task(last.TaskID).DesiredState; got != swarm.TaskStateRemove {
		t.Errorf("a removed command should be %s", got)
	}
}

// TestOneOffLogDriver: the output of a command is not sent to the service's log collector.
func TestOneOffLogDriver(t *testing.T) {
	fc, c := startManager(t)
	setLevel(t, fc, state.DeployLevel)
	for driver, want := range map[string]string{"local": "local", "none": "none", "syslog": ""} {
		s := spec(driver)
		s.TaskTemplate.LogDriver = &swarm.Driver{Name: driver}
		create(t, c, s)
		made, err := ownapi.New(c).CreateOneOff(t.Context(), driver,
			ownapi.OneOffSpec{Hook: state.Hook{Command: []string{"sh"}}})
		if err != nil {
			t.Fatal(err)
		}
		if task, _, err := c.TaskInspectWithRaw(t.Context(), made.TaskID); err != nil ||
			task.Spec.LogDriver.Name != want {
			t.Errorf("%s: %+v, %v", driver, task.Spec.LogDriver, err)
		}
	}
}

func TestInterruptedDeployIsNamed(t *testing.T) {
	fc, c := startManager(t)
	setLevel(t, fc, state.DeployLevel)
	var entry ownapi.DeploySpec
	for _, name := range []string{"web", "worker"} {
		s := spec(name, withLabel(state.LabelStack, "shop"))
		create(t, c, s)
		entry.Services = append(entry.Services, state.DeployedService{Spec: s})
	}
	entry.Services[1].Spec.TaskTemplate.ContainerSpec.Image = "next"
	if _, err := ownapi.New(c).CreateDeploy(t.Context(), "shop", entry); err != nil {
		t.Fatal(err)
	}
	v := fc.store.View()
	began := v.Deploys("shop")[0].CreatedAt
	for after, want := range map[time.Duration]string{time.Second: "map[]", time.Hour: "map[shop:[worker]]"} {
		if got := fmt.Sprint(control.LeftBehind(v, began.Add(after))); got != want {
			t.Errorf("after %s: %s, want %s", after, got, want)
		}
	}
}

// TestLargeEntryOfOlderCommand: the command of 0.5 carries out a large deploy itself, and only records it.
func TestLargeEntryOfOlderCommand(t *testing.T) {
	fc, c := startManager(t)
	setLevel(t, fc, state.Level)
	var entry state.DeployedService
	entry.Spec.Name = "shop_web"
	entry.Spec.Labels = map[string]string{state.LabelStack: "shop", "text": strings.Repeat("x", maxSwarmBody)}
	entry.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: "app"}
	spec := ownapi.DeploySpec{Services: []state.DeployedService{entry}}
	if number, err := ownapi.New(c).CreateDeploy(t.Context(), "shop", spec); number != 1 || err != nil {
		t.Errorf("got entry %d, %v", number, err)
	}
}
