package agent

import (
	"context"
	"io"
	"io/fs"
	"testing"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/agent/manager/dispatch"
	"github.com/meshswarm/meshswarm/agent/node/dataplane"
	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/state"
)

// pruned is an engine whose stopped containers somebody removed.
type pruned struct {
	worker.Executor
	asked container.LogsOptions
}

func (p *pruned) Logs(_ context.Context, _ string, o container.LogsOptions) (io.ReadCloser, bool, error) {
	p.asked = o
	return nil, false, fs.ErrNotExist
}

func TestLogsOfPrunedTask(t *testing.T) {
	engine := &pruned{}
	h := sessionHandler{Assignments: new(dataplane.Assignments), executor: engine}
	h.Hold(state.Assignments{Tasks: map[string]state.AssignedTask{"t1": {}}})
	out, err := h.Logs(t.Context(), dispatch.LogRequest{TaskID: "t1", Options: container.LogsOptions{Details: true}})
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	if text, err := io.ReadAll(out); err != nil || len(text) > 0 {
		t.Errorf("%q, %v", text, err)
	}
	if !engine.asked.Details {
		t.Error("details are not asked for")
	}
	if _, err := h.Logs(t.Context(), dispatch.LogRequest{TaskID: "other"}); err == nil {
		t.Error("a task of another node has a log")
	}
}
