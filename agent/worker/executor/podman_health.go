package executor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/lag"
)

// Podman leaves health checks to systemd's timers, where those exist. It sends no events about the results, has no
// start interval, and waits for ever for a check that hangs. So the node decides when a check runs and when it has
// timed out, and Podman runs it and records the result.

// Docker's defaults.
const (
	defaultHealthInterval      = 30 * time.Second
	defaultHealthStartInterval = 5 * time.Second
	defaultHealthTimeout       = 30 * time.Second
)

const (
	// labelHealthTimes is the label of a container with the times of its check, as a container.HealthConfig in JSON.
	labelHealthTimes = "meshswarm.health-times"
	// idleTimer is the interval that Podman gets, so that its timer does not repeat the node's checks. Its API takes
	// zero for the default.
	idleTimer = 365 * 24 * time.Hour
	// checkLaunch is how long Podman may take to start a check, on top of the check's timeout.
	checkLaunch = 5 * time.Second
)

var errCheckHangs = errors.New("the health check hangs")

// mergedCheck returns the health check that Docker would run, or nil. own is the container's, and inherited its
// image's. Podman takes one or the other.
func mergedCheck(own, inherited *container.HealthConfig) *container.HealthConfig {
	h, image := *cmp.Or(own, &container.HealthConfig{}), cmp.Or(inherited, &container.HealthConfig{})
	if len(h.Test) == 0 {
		h.Test = image.Test
	}
	if len(h.Test) < 2 { // such as NONE
		return nil
	}
	h.Interval = cmp.Or(h.Interval, image.Interval, defaultHealthInterval)
	h.Timeout = cmp.Or(h.Timeout, image.Timeout)
	h.StartPeriod = cmp.Or(h.StartPeriod, image.StartPeriod)
	h.StartInterval = cmp.Or(h.StartInterval, image.StartInterval)
	h.Retries = cmp.Or(h.Retries, image.Retries)
	return &h
}

// setPodmanCheck replaces a container's health check with the one for Podman, and records its real times.
func setPodmanCheck(cfg *container.Config, inherited *container.HealthConfig) error {
	h := mergedCheck(cfg.Healthcheck, inherited)
	if h == nil {
		if cfg.Healthcheck != nil {
			cfg.Healthcheck = &container.HealthConfig{Test: []string{"NONE"}}
		}
		return nil
	}
	times, err := json.Marshal(container.HealthConfig{
		Interval: h.Interval, Timeout: h.Timeout, StartPeriod: h.StartPeriod, StartInterval: h.StartInterval,
	})
	if err != nil {
		return err
	}
	cfg.Labels[labelHealthTimes] = string(times)
	h.StartInterval = 0
	h.StartPeriod = max(h.StartPeriod, h.Interval) // the timer also runs a check at the start, which must not count
	h.Interval = idleTimer
	cfg.Healthcheck = h
	return nil
}

// maySplit reports whether some versions of Podman would change the arguments of a check: they join them, and split
// the result at each space.
func maySplit(h *container.HealthConfig) bool {
	if h == nil || len(h.Test) < 3 || h.Test[0] != "CMD" {
		return false
	}
	isNoWord := func(arg string) bool { return arg == "" || strings.ContainsFunc(arg, unicode.IsSpace) }
	return slices.ContainsFunc(h.Test, isNoWord)
}

// asJSON returns a check in the form that those versions leave whole. The others do not understand it.
func asJSON(h container.HealthConfig) *container.HealthConfig {
	text, _ := json.Marshal(h.Test[1:]) // strings have no errors
	h.Test = []string{string(text)}
	return &h
}

// checkTimes returns the times of a container's health check, with the defaults.
func checkTimes(cfg *container.Config) container.HealthConfig {
	var h container.HealthConfig
	if json.Unmarshal([]byte(cfg.Labels[labelHealthTimes]), &h) != nil { // containers of 0.5 keep running, and lack it
		h = *cfg.Healthcheck
	}
	h.Interval = cmp.Or(h.Interval, defaultHealthInterval)
	h.Timeout = cmp.Or(h.Timeout, defaultHealthTimeout)
	h.StartInterval = min(h.Interval, cmp.Or(h.StartInterval, defaultHealthStartInterval))
	return h
}

// runHealthChecks runs the health checks of a running container on Podman, until stop is called or ctx ends.
func (c *controller) runHealthChecks(ctx context.Context) (stop func()) {
	if engine, err := c.engine.info(ctx); err != nil || !engine.Podman {
		return func() {} // the caller also notices an engine that is away, and starts again
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		found, err := c.inspect(ctx)
		if err != nil || found == nil || healthOf(found.State) == nil || found.Config.Healthcheck == nil {
			return
		}
		path := "v4.0.0/libpod/containers/" + url.PathEscape(found.ID) + "/healthcheck"
		c.checks.run(ctx, found, func() { c.events.kick(c.id) }, func(ctx context.Context) bool {
			var result struct{ Status string }
			_, text, err := getRaw(ctx, c.engine.api, path)
			if err := cmp.Or(err, json.Unmarshal(text, &result)); err != nil {
				c.log.Debug("health check", "err", err)
			}
			return result.Status == container.Healthy
		})
	}()
	return func() {
		cancel()
		<-done
	}
}

// podmanChecks schedules the health checks of one container, and remembers those that hang.
type podmanChecks struct {
	lag *lag.Meter

	mu   sync.Mutex
	hung []*container.HealthcheckResult // since the last check that passed
}

// run calls check whenever one is due, and checked after each, until ctx ends. check reports whether it has passed.
func (pc *podmanChecks) run(
	ctx context.Context, found *container.InspectResponse, checked func(), check func(context.Context) bool,
) {
	times, started := checkTimes(found.Config), timeOf(found.State.StartedAt)
	hasPassed := found.State.Health.Status == container.Healthy
	isStarting := func() bool { return !hasPassed && time.Since(started) < times.StartPeriod }
	for {
		wait := times.Interval
		if isStarting() {
			wait = times.StartInterval
		}
		if ctxtime.Sleep(ctx, wait) != nil {
			return
		}
		began, counts := time.Now(), !isStarting()
		limited, cancel := pc.lag.WithTimeoutCause(ctx, times.Timeout+checkLaunch, errCheckHangs)
		passed := check(limited)
		hangs := errors.Is(context.Cause(limited), errCheckHangs)
		cancel()
		pc.mu.Lock()
		if passed {
			hasPassed, pc.hung = true, nil
		} else if hangs && counts {
			pc.hung = append(pc.hung, &container.HealthcheckResult{Start: began, End: time.Now(), ExitCode: -1,
				Output: "Health check exceeded timeout (" + times.Timeout.String() + ")"})
		}
		pc.mu.Unlock()
		checked()
	}
}

// addHung adds the checks that hang to a container's health. Podman only records a check once it has ended.
func (pc *podmanChecks) addHung(found *container.InspectResponse) {
	pc.mu.Lock()
	defer pc.mu.Unlock()
	h := healthOf(found.State)
	if h == nil || len(pc.hung) == 0 {
		return
	}
	pc.hung = slices.DeleteFunc(pc.hung, func(hung *container.HealthcheckResult) bool {
		return slices.ContainsFunc(h.Log, func(r *container.HealthcheckResult) bool {
			return !r.Start.Before(hung.Start) && r.Start.Before(hung.End)
		})
	})
	h.Log = append(h.Log, pc.hung...)
	slices.SortStableFunc(h.Log, func(a, b *container.HealthcheckResult) int { return a.Start.Compare(b.Start) })
	h.FailingStreak += len(pc.hung)
	if h.FailingStreak >= retriesOf(found) {
		h.Status = container.Unhealthy
	}
}
