package engine_test

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/filters"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

// testLimits starts containers with limits, and removes them.
func testLimits(t *testing.T, e *testEngine) {
	begun := time.Now()
	limited := container.Resources{Memory: 100 << 20}
	greedy := e.runLimited(t, limited, "fill", "2000")
	if code := e.wait(t, greedy); code != 137 {
		t.Errorf("a container above its memory limit: exit code %d", code)
	}
	if c, err := e.ContainerInspect(t.Context(), greedy); err != nil || !c.State.OOMKilled || c.State.Error != "" {
		t.Errorf("a container above its memory limit: %+v, %v", c.State, err)
	}
	found, failed := e.Events(t.Context(), events.ListOptions{
		Since: begun.Format(time.RFC3339Nano), Until: time.Now().Add(time.Minute).Format(time.RFC3339Nano),
		Filters: filters.NewArgs(filters.Arg("event", "oom")),
	})
	select {
	case m := <-found:
		if m.Actor.ID != greedy {
			t.Errorf("event: %+v", m)
		}
	case err := <-failed:
		t.Error(err)
	}

	modest := e.runLimited(t, limited, "fill", "40")
	polltest.Until(t, "the container's output", func() bool { out, _ := e.logs(t, modest); return out == "filled\n" })
	r, err := e.ContainerStatsOneShot(t.Context(), modest)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	var s container.StatsResponse
	if err := json.NewDecoder(r.Body).Decode(&s); err != nil {
		t.Error(err)
	}
	if m := s.MemoryStats; m.Limit != 100<<20 || m.Usage < 40<<20 || m.Usage > m.Limit {
		t.Errorf("memory: %+v", m)
	}

	few := int64(40)
	crowded := e.runLimited(t, container.Resources{PidsLimit: &few}, "start", "200")
	if code := e.wait(t, crowded); code != 1 {
		t.Errorf("a container with too many processes: exit code %d", code)
	}
	if out, errs := e.logs(t, crowded); out != "true\n" {
		t.Errorf("a container with too many processes: %s%s", out, errs)
	}
	for _, id := range []string{greedy, modest, crowded} {
		if err := e.ContainerRemove(t.Context(), id, container.RemoveOptions{Force: true}); err != nil {
			t.Error(err)
		}
	}
}

func (e *testEngine) runLimited(t *testing.T, limits container.Resources, args ...string) string {
	t.Helper()
	c, err := e.ContainerCreate(t.Context(), &container.Config{Image: testImage, Cmd: args},
		&container.HostConfig{NetworkMode: "none", Resources: limits}, nil, nil, "")
	if err == nil {
		err = e.ContainerStart(t.Context(), c.ID, container.StartOptions{})
	}
	if err != nil {
		t.Fatal(err)
	}
	return c.ID
}
