package api

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// The server calls the functions that a program for 0.2 puts into its Config.
func TestSchedulerOverrides(t *testing.T) {
	fc, mine := newFakeCluster(t), errors.New("my answer")
	_, c := start(t, Config{
		Node:             managerNode(fc),
		CheckConstraints: func([]string) error { return mine },
		Held:             func(*state.Node, time.Time) string { return mine.Error() },
		Explain:          func(state.View, string, time.Time) (any, error) { return mine.Error(), nil },
		PlanRebalance:    func(state.View, string, time.Time) ([]state.Move, error) { return nil, mine },
	})
	create(t, c, spec("web"))
	for path, method := range map[string]string{
		"/nodes": http.MethodGet, "/meshswarm/services/web/explain": http.MethodGet,
		"/meshswarm/services/web/rebalance": http.MethodPost,
	} {
		if _, _, text := raw(t, socketOf(c), method, path, ""); !strings.Contains(text, mine.Error()) {
			t.Errorf("%s: %s", path, text)
		}
	}
	s := spec("pinned")
	s.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.role==worker"}}
	_, err := c.ServiceCreate(t.Context(), s, swarm.ServiceCreateOptions{})
	wantError(t, err, cerrdefs.IsInvalidArgument, mine.Error())
}

// A program for version 0.1 can still run a server.
func TestOldNames(t *testing.T) {
	fc := newFakeCluster(t)
	if Spares(fc, testNode) {
		t.Error("the only manager can be spared")
	}
	s, c := start(t, Config{Local: managerNode(fc)})
	create(t, c, spec("web"))
	answer := httptest.NewRecorder()
	s.Visits().ServeHTTP(answer, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil))
	if answer.Code < http.StatusBadRequest {
		t.Errorf("a visit without a task gets the status %d", answer.Code)
	}
}
