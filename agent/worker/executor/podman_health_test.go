package executor

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/internal/lag"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

func TestSetPodmanCheck(t *testing.T) {
	type check = container.HealthConfig
	own, image := []string{"CMD", "own"}, []string{"CMD", "image"}
	inherited := &check{Test: image, Interval: time.Hour, Retries: 7}
	for name, tt := range map[string]struct {
		own, inherited, want *check
	}{
		"none":               {},
		"times and no check": {own: &check{StartInterval: 1}, want: &check{Test: []string{"NONE"}}},
		"disabled": {own: &check{Test: []string{"NONE"}}, inherited: inherited,
			want: &check{Test: []string{"NONE"}}},
		"the image's": {inherited: inherited,
			want: &check{Test: image, Interval: idleTimer, StartPeriod: time.Hour, Retries: 7}},
		"the image's at another interval": {own: &check{Interval: 5, StartPeriod: 9, StartInterval: 1},
			inherited: inherited, want: &check{Test: image, Interval: idleTimer, StartPeriod: 9, Retries: 7}},
		"its own": {own: &check{Test: own}, inherited: inherited,
			want: &check{Test: own, Interval: idleTimer, StartPeriod: time.Hour, Retries: 7}},
	} {
		cfg := &container.Config{Healthcheck: tt.own, Labels: map[string]string{}}
		err := setPodmanCheck(cfg, tt.inherited)
		if diff := cmp.Diff(tt.want, cfg.Healthcheck); err != nil || diff != "" {
			t.Errorf("%s: %v\n%s", name, err, diff)
		}
	}
}

// checkedContainer returns a container with a check that has just started on Podman.
func checkedContainer(t *testing.T, check container.HealthConfig) *container.InspectResponse {
	check.Test = []string{"CMD", "true"}
	cfg := &container.Config{Healthcheck: &check, Labels: map[string]string{}}
	if err := setPodmanCheck(cfg, nil); err != nil {
		t.Fatal(err)
	}
	return &container.InspectResponse{Config: cfg, ContainerJSONBase: &container.ContainerJSONBase{
		State: &container.State{StartedAt: time.Now().Format(time.RFC3339Nano),
			Health: &container.Health{Status: container.Starting}},
	}}
}

func TestPodmanCheckSchedule(t *testing.T) {
	const s = time.Second
	for name, tt := range map[string]struct {
		check    container.HealthConfig
		passesAt time.Duration
		want     []time.Duration // within 100 s
	}{
		"defaults": {want: []time.Duration{30 * s, 60 * s, 90 * s}},
		"start interval until it passes": {passesAt: 5 * s, want: []time.Duration{2 * s, 4 * s, 6 * s, 66 * s},
			check: container.HealthConfig{Interval: 60 * s, StartPeriod: 30 * s, StartInterval: 2 * s}},
		"default start interval until the period ends": {passesAt: time.Hour,
			want:  []time.Duration{5 * s, 10 * s, 70 * s},
			check: container.HealthConfig{Interval: 60 * s, StartPeriod: 8 * s}},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), 100*s)
				defer cancel()
				var got []time.Duration
				began, checks := time.Now(), podmanChecks{lag: new(lag.Meter)}
				checks.run(ctx, checkedContainer(t, tt.check), func() {}, func(context.Context) bool {
					got = append(got, time.Since(began))
					return time.Since(began) >= tt.passesAt
				})
				if !slices.Equal(got, tt.want) {
					t.Errorf("checks at %v, want %v", got, tt.want)
				}
			})
		})
	}
}

// Podman records a check only when it ends. The node counts one that hangs, but not twice.
func TestPodmanCheckHangs(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		config := container.HealthConfig{Retries: 3}
		checks := podmanChecks{lag: new(lag.Meter)}
		var recorded []*container.HealthcheckResult
		var got []string
		steps := []string{"hangs", "passes", "hangs", "ends late", "hangs"}
		checked := func() {
			found := checkedContainer(t, config)
			h := found.State.Health
			h.Status, h.Log, h.FailingStreak = container.Healthy, slices.Clone(recorded), len(recorded)
			checks.addHung(found)
			got = append(got, fmt.Sprint(h.Status, " ", h.FailingStreak))
			if len(got) == len(steps) {
				cancel()
			}
		}
		checks.run(ctx, checkedContainer(t, config), checked, func(ctx context.Context) bool {
			switch steps[len(got)] {
			case "passes":
				return true
			case "ends late":
				recorded = append(recorded, &container.HealthcheckResult{Start: time.Now(), ExitCode: -1})
			}
			<-ctx.Done()
			return false
		})
		want := []string{"healthy 1", "healthy 0", "healthy 1", "healthy 2", "unhealthy 3"}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
