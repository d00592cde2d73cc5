package executor

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/internal/lag"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

// starvedEngine answers like Docker on a node that is starved at first. The checks of its containers fail at first,
// after 5 s each.
type starvedEngine struct {
	labels map[string]string // of the service
	// volume is mounted by the containers. wasHealthy says that an earlier task has just been healthy.
	volume           volume.Volume
	wasHealthy       bool
	starved, failing time.Duration
	check            container.HealthConfig
	began            time.Time
	meter            *lag.Meter
}

func (e starvedEngine) RoundTrip(r *http.Request) (*http.Response, error) {
	if time.Since(e.began) <= e.starved {
		e.meter.Lose(e.began)
	}
	h := &container.Health{Status: container.Starting}
	for at := e.check.Interval; at <= time.Since(e.began); at += e.check.Interval {
		end := e.began.Add(at)
		result := &container.HealthcheckResult{Start: end.Add(-5 * time.Second), End: end}
		h.Log = append(h.Log[max(0, len(h.Log)-4):], result)
		if at > e.failing {
			h.Status, h.FailingStreak = container.Healthy, 0
		} else if at > e.check.StartPeriod {
			h.FailingStreak++
		}
		if h.FailingStreak >= defaultHealthRetries {
			h.Status = container.Unhealthy
		}
	}
	w := httptest.NewRecorder()
	labels := map[string]string{state.LabelSwarm: "s", state.LabelNode: "n", state.LabelTask: "t"}
	found := container.InspectResponse{
		ContainerJSONBase: &container.ContainerJSONBase{ID: "c", State: &container.State{
			Running: true, Health: h, StartedAt: e.began.Format(time.RFC3339),
		}},
		Config: &container.Config{Labels: labels, Healthcheck: &e.check},
		Mounts: []container.MountPoint{{Type: mount.TypeVolume, Name: "data", RW: true}},
	}
	if !strings.HasSuffix(r.URL.Path, "/json") {
		found = container.InspectResponse{}
	}
	var answer any = found
	if strings.HasSuffix(r.URL.Path, "/volumes/data") {
		answer = e.volume
	}
	err := json.NewEncoder(w).Encode(answer)
	return w.Result(), err
}

// stops runs a step of two tasks for 15 checks, and returns the seconds at which it has given them up.
func (e starvedEngine) stops(t *testing.T, step func(*controller, context.Context) error) (seconds []int) {
	e.began, e.meter = time.Now(), new(lag.Meter)
	api, err := client.NewClientWithOpts(client.WithHTTPClient(&http.Client{Transport: e}))
	if err != nil {
		t.Fatal(err)
	}
	executor := assemble(Config{Client: api, NodeID: "n", SwarmID: "s"})
	ctx, cancel := context.WithTimeout(t.Context(), 15*e.check.Interval)
	defer cancel()
	var mu sync.Mutex
	var tasks sync.WaitGroup
	for range 2 {
		var assigned state.AssignedTask
		assigned.Task.ID, assigned.Spec.ContainerSpec = "t", &swarm.ContainerSpec{}
		assigned.ServiceLabels = e.labels
		c := executor.controller(assigned)
		if e.wasHealthy {
			ended, end := context.WithCancel(ctx)
			end()
			_ = executor.controller(assigned).Wait(ended)
		}
		c.reprieve.lag, c.sandbox.attached = e.meter, true
		tasks.Go(func() {
			if err := step(c, ctx); err != nil && ctx.Err() == nil {
				mu.Lock()
				defer mu.Unlock()
				seconds = append(seconds, int(time.Since(e.began).Seconds()))
			}
		})
	}
	for ctx.Err() == nil {
		<-time.After(e.check.Interval)
		executor.events.kick("")
	}
	tasks.Wait()
	return seconds
}

func TestStarvedNodeSparesItsTasks(t *testing.T) {
	const s, forever = time.Second, 2 * time.Hour
	often := container.HealthConfig{Interval: 20 * s}
	rarely := container.HealthConfig{Interval: 300 * s}
	slowStart := container.HealthConfig{Interval: 20 * s, StartPeriod: 100 * s}
	wait, start := (*controller).Wait, (*controller).Start
	for name, c := range map[string]struct {
		step             func(*controller, context.Context) error
		check            container.HealthConfig
		starved, failing time.Duration
		want             []int
	}{
		"hanging on a node that keeps up":      {wait, often, 0, forever, []int{60, 60}},
		"healthy":                              {wait, often, 100 * s, 100 * s, nil},
		"healthy, and slow to catch up":        {wait, often, 100 * s, 140 * s, nil},
		"healthy, with rare checks":            {wait, rarely, 900 * s, 900 * s, nil},
		"hanging on a node that recovers":      {wait, often, 100 * s, forever, []int{160, 160}},
		"hanging on a node that stays starved": {wait, often, forever, forever, []int{180, 210}},
		"starting":                             {start, often, 100 * s, 100 * s, nil},
		"starved during the start period":      {start, slowStart, 100 * s, 180 * s, nil},
		"never starting":                       {start, slowStart, 100 * s, forever, []int{200, 200}},
	} {
		bubbletest.Test(t, func(t *testing.T) {
			engine := starvedEngine{starved: c.starved, failing: c.failing, check: c.check}
			if got := engine.stops(t, c.step); !slices.Equal(got, c.want) {
				t.Errorf("%s: stopped after %v seconds, want %v", name, got, c.want)
			}
		})
	}
}

func TestSlowReplayIsNotStopped(t *testing.T) {
	check := container.HealthConfig{Interval: 100 * time.Second, StartPeriod: time.Minute}
	slowStart := map[string]string{state.LabelHabits: string(state.HabitSlowStart)}
	const almostDay = maxReplay - 890*time.Second
	restored := volume.Volume{Labels: map[string]string{state.LabelFilled: "token"}}
	for name, c := range map[string]struct {
		engine starvedEngine
		age    time.Duration // of the volume
		want   []int
	}{
		"as in Swarm":                    {starvedEngine{}, 0, []int{300, 300}},
		"a start period in a slow start": {starvedEngine{labels: slowStart}, 0, []int{600, 600}},
		"restored":                       {starvedEngine{volume: restored}, 0, nil},
		"restored, with a slow start":    {starvedEngine{volume: restored, labels: slowStart}, 0, nil},
		"healthy since":                  {starvedEngine{volume: restored, wasHealthy: true}, 0, []int{300, 300}},
		"restored a day ago":             {starvedEngine{volume: restored}, almostDay, []int{900, 900}},
	} {
		bubbletest.Test(t, func(t *testing.T) {
			c.engine.failing, c.engine.check = time.Hour, check
			c.engine.volume.CreatedAt = time.Now().Add(-c.age).Format(time.RFC3339)
			if got := c.engine.stops(t, (*controller).Start); !slices.Equal(got, c.want) {
				t.Errorf("%s: stopped after %v seconds, want %v", name, got, c.want)
			}
		})
	}
}
