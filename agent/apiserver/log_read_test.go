package apiserver

import (
	"context"
	"io"
	"sync/atomic"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"
)

// A starting task may have a container that does not run yet, and the engine ends the log of such a container at once.
func TestFollowedLogWaitsForTheStart(t *testing.T) {
	fc, c := startManager(t)
	id := create(t, c, spec("web"))
	addTask(t, fc, id, "t", 1, swarm.TaskStateStarting, swarm.TaskStateRunning)
	var followed atomic.Int32
	fc.onLogs(func(_ context.Context, _, _ string, o container.LogsOptions) (io.ReadCloser, bool, error) {
		if !o.Follow || followed.Add(1) < 3 {
			return timedLog("t", o), false, nil
		}
		if followed.Load() == 3 {
			task := fc.store.View().Task("t").Clone()
			task.Status.State, task.DesiredState = swarm.TaskStateComplete, swarm.TaskStateShutdown
			fc.change(t, task)
		}
		return timedLog("t", o, 11, 12), false, nil
	})
	rc, err := c.TaskLogs(t.Context(), "t", container.LogsOptions{ShowStdout: true, Follow: true})
	if err != nil {
		t.Fatal(err)
	}
	if out, _, err := readAll(t, rc); err != nil || out != "t11\nt12\n" {
		t.Errorf("%q, %v; want each line once", out, err)
	}
}
