package apiserver

import (
	"slices"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/state"
)

func TestFilesTaskFindsItsReplica(t *testing.T) {
	fc, c := startManager(t)
	ctx, own := t.Context(), api.New(c)
	web, idle := create(t, c, spec("web")), spec("idle")
	create(t, c, idle)
	addTask(t, fc, web, "next", 2, swarm.TaskStateReady, swarm.TaskStateReady)
	addTask(t, fc, web, "stopped", 3, swarm.TaskStateShutdown, swarm.TaskStateShutdown)
	node := fc.store.View().Task("next").NodeID
	for _, want := range []struct {
		service, replica string
		slot             int
		node             string
	}{{"web", "", 2, node}, {"web", "3", 3, ""}, {"idle", "", 1, ""}} {
		made, err := own.CreateFiles(ctx, want.service, api.FilesSpec{Replica: want.replica})
		if err != nil {
			t.Fatal(err)
		}
		got := fc.store.View().Task(made.TaskID)
		if !got.Files || got.Renewed.IsZero() || got.Slot != want.slot || got.NodeID != want.node {
			t.Errorf("%+v: %+v", want, got)
		}
	}
	_, err := own.CreateFiles(ctx, "web", api.FilesSpec{Replica: "7"})
	wantText(t, err, "service web has no replica 7")
}

func TestStopFirstIsKnownBeforehand(t *testing.T) {
	fc, c := startManager(t)
	auto := withLabel(state.LabelUpdateOrder, state.OrderAuto)
	untried, quiet := create(t, c, spec("untried", auto)), create(t, c, spec("quiet", auto))
	addTask(t, fc, untried, "a", 1, swarm.TaskStateRunning, swarm.TaskStateRunning)
	addTask(t, fc, quiet, "b", 1, swarm.TaskStateRunning, swarm.TaskStateRunning, func(t *state.Task) {
		t.Status.PortStatus = state.Observed{NoVolumes: true}.PortStatus()
	})
	want := []string{untried}
	if got := control.StopFirst(fc.store.View()); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
