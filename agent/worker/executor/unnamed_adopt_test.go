package executor_test

import (
	"errors"
	"testing"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/agent/logs/tasklog"
	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/state"
)

// A task of 0.4 that was stopped together with its sandbox leaves its anonymous volume's files to the next task.
func TestStoppedTaskOf04IsAdopted(t *testing.T) {
	s := newStage(t, nil)
	ctx, api := t.Context(), engine(t)
	var assigned state.AssignedTask
	old := s.prepare(func(at *state.AssignedTask) {
		s.image("1", "/data")(at)
		assigned = *at
	}, "run")

	name := assigned.Task.Name()
	found, err := api.ContainerInspect(ctx, name)
	s.must(err)
	s.must(api.ContainerRemove(ctx, name, container.RemoveOptions{RemoveVolumes: true}))
	delete(found.Config.Labels, tasklog.Label)
	found.Config.Hostname = "" // it is the sandbox's
	_, err = api.ContainerCreate(ctx, found.Config, found.HostConfig, nil, nil, name)
	s.must(errors.Join(err, old.Start(ctx)))
	old.do("write", "/data/uploads/a", "picture")

	for _, c := range []string{name, "meshswarm-sandbox-" + old.id} {
		s.must(api.ContainerStop(ctx, c, container.StopOptions{}))
	}
	s.labels = map[string]string{state.LabelKeepUnnamed: "true"}
	assigned.ServiceLabels = s.labels
	resumed, err := s.e.Controller(assigned)
	s.must(err)
	if err := resumed.Wait(ctx); !errors.Is(err, worker.ErrInterrupted) {
		t.Errorf("the task has ended with %v, want %v", err, worker.ErrInterrupted)
	}
	s.must(errors.Join(resumed.Shutdown(ctx), resumed.Remove(ctx)))

	s.start(s.image("2", "/data"), "run").do("expect", "/data/uploads/a", "picture")
}
