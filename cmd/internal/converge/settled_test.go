package converge

import (
	"encoding/json"
	"io"
	"net/http"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

// scaledDown is a swarm whose service web has just been changed, and has one task left. The second task stops at a
// time.
type scaledDown struct {
	service     swarm.Service
	first, last swarm.Task
	stops       time.Time
}

// RoundTrip implements http.RoundTripper.
func (d *scaledDown) RoundTrip(r *http.Request) (*http.Response, error) {
	if d.last.Status.State == swarm.TaskStateRunning && !time.Now().Before(d.stops) {
		d.last.Status.State = swarm.TaskStateShutdown
	}

	answers := map[string]any{"web": d.service, "tasks": []swarm.Task{d.first, d.last}, "nodes": []any{}}
	text, err := json.Marshal(answers[path.Base(r.URL.Path)])
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(string(text)))}, err
}

func TestChangeWithoutNewTasks(t *testing.T) {
	changed := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC) // the swarm's clock is not this machine's
	for name, c := range map[string]struct {
		edit func(*scaledDown)
		want time.Duration
	}{
		"old tasks":    {func(*scaledDown) {}, 0},
		"a label":      {func(d *scaledDown) { d.service.Spec.Labels = map[string]string{"a": "b"} }, 0},
		"a quick stop": {func(d *scaledDown) { d.stops = time.Now().Add(time.Millisecond) }, 50 * time.Millisecond},
		"a slow stop":  {func(d *scaledDown) { d.stops = time.Now().Add(time.Second) }, time.Second},
		"a stuck stop": {func(d *scaledDown) { d.stops = time.Now().Add(time.Hour) }, 5 * time.Second},
		"a new task":   {func(d *scaledDown) { d.first.Status.Timestamp = changed.Add(time.Second) }, 5 * time.Second},
		"a young task": {func(d *scaledDown) { d.first.Status.Timestamp = changed.Add(-time.Second) }, 4 * time.Second},
		"a late clock": {func(d *scaledDown) { d.first.CreatedAt = changed }, 5 * time.Second},
		"a crash loop": {func(d *scaledDown) {
			d.last.Slot = 1
			d.last.Status = swarm.TaskStatus{State: swarm.TaskStateFailed, Timestamp: changed.Add(-time.Minute)}
		}, 5 * time.Second},
		"a new site": {func(d *scaledDown) {
			d.service.Spec.Labels = map[string]string{state.LabelWeb: "a.test:80"}
		}, 5 * time.Second},
		"a port's new address": {func(d *scaledDown) {
			d.service.Spec.Labels = map[string]string{state.LabelPublish + "80/tcp": "192.0.2.1"}
		}, 5 * time.Second},
		"a global service that returns to an earlier spec": {func(d *scaledDown) {
			d.service.Spec.Mode = swarm.ServiceMode{Global: &swarm.GlobalService{}}
			d.first.DesiredState = swarm.TaskStateShutdown
			d.first.Status.State = swarm.TaskStateShutdown
		}, 5 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				d := &scaledDown{service: swarm.Service{ID: "web", Meta: swarm.Meta{UpdatedAt: changed}}}
				d.service.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(1))}
				d.service.PreviousSpec = new(d.service.Spec)
				running := swarm.TaskStatus{State: swarm.TaskStateRunning, Timestamp: changed.Add(-time.Hour)}
				d.first = swarm.Task{ID: "1", Slot: 1, DesiredState: swarm.TaskStateRunning, Status: running}
				d.last = swarm.Task{ID: "2", Slot: 2, DesiredState: swarm.TaskStateRemove, Status: running}
				c.edit(d)

				node, err := client.NewClientWithOpts(client.WithHTTPClient(&http.Client{Transport: d}))
				if err != nil {
					t.Fatal(err)
				}

				began := time.Now()
				var served []time.Duration
				what := Options{Serving: func(output.Display) { served = append(served, time.Since(began)) }}
				err = Wait(t.Context(), &command.Program{Out: io.Discard, Err: io.Discard}, node, "web", what)
				if took := time.Since(began); err != nil || took != c.want {
					t.Errorf("Wait = %v after %v, want nil after %v", err, took, c.want)
				}
				if c.want > 0 && (len(served) != 1 || served[0] != 0) {
					t.Errorf("Serving was called after %v, want once and at once", served)
				}
			})
		})
	}
}
