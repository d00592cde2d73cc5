package executor_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/agent/worker/workertest"
	"github.com/meshswarm/meshswarm/state"
)

// A task neither is prepared nor starts while a container of Compose or of Docker's swarm writes to its volume.
func TestOtherWriters(t *testing.T) {
	t.Parallel()
	const project, service = "com.docker.compose.project", "com.docker.swarm.service.name"
	compose := map[string]string{project: "crm", "com.docker.compose.container-number": "1"}
	for name, tc := range map[string]struct {
		labels                map[string]string
		otherReads, taskReads bool
		remedy                string // "" if the task does not wait
	}{
		"Compose":                   {labels: compose, remedy: "`docker compose -p crm down` on node host1"},
		"Swarm":                     {labels: map[string]string{service: "db"}, remedy: "`docker service rm db`"},
		"Compose only reads":        {labels: compose, otherReads: true},
		"the task only reads":       {labels: compose, taskReads: true},
		"a task of meshswarm":       {labels: map[string]string{service: "db", state.LabelTask: "other"}},
		"an image built by Compose": {labels: map[string]string{project: "crm"}},
	} {
		t.Run(name, func(t *testing.T) {
			n, other := newNode(t, engine(t), nil), "meshswarm-test-"+state.NewID()
			e, ctx := n.life(t), t.Context()
			t.Cleanup(func() {
				_ = n.api.ContainerRemove(context.Background(), other, container.RemoveOptions{Force: true})
				_ = n.api.VolumeRemove(context.Background(), other+"-1", true)
			})
			_, err := n.api.ContainerCreate(ctx,
				&container.Config{Image: workertest.Image, Cmd: []string{"run"}, Labels: tc.labels},
				&container.HostConfig{NetworkMode: "none", Mounts: []mount.Mount{
					{Type: mount.TypeVolume, Source: other + "-1", Target: "/data", ReadOnly: tc.otherReads},
				}}, nil, nil, other)
			if err := errors.Join(err, n.api.ContainerStart(ctx, other, container.StartOptions{})); err != nil {
				t.Fatal(err)
			}
			at := workertest.NewTask("run")
			at.Spec.ContainerSpec.Mounts = []mount.Mount{
				{Type: mount.TypeVolume, Source: other + "-{{.Task.Slot}}", Target: "/data", ReadOnly: tc.taskReads},
			}
			if tc.remedy != "" {
				c, err := e.Controller(at)
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { _ = c.Remove(context.Background()) })
				for step, err := range map[string]error{"Prepare": c.Prepare(ctx), "Permit": e.Permit(ctx, at)} {
					if !errors.Is(err, worker.ErrTemporary) || !strings.Contains(err.Error(), "container "+other+" ") ||
						!strings.Contains(err.Error(), tc.remedy) {
						t.Errorf("%s beside the other writer: %v", step, err)
					}
				}
				if err := n.api.ContainerStop(ctx, other, container.StopOptions{Timeout: new(0)}); err != nil {
					t.Fatal(err)
				}
				run(t, e, at)
			}
			if err := e.Permit(ctx, at); err != nil {
				t.Errorf("without another writer: %v", err)
			}
		})
	}
}
