package apiserver

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/state"
)

// statsPeriod is the time between two samples of a stream, as in Docker's engine.
const statsPeriod = time.Second

// statsTarget has the needed fields of a container whose resource usage is measured.
type statsTarget struct {
	ID, Name   string
	State      struct{ Pid int }
	HostConfig struct{ NetworkMode string }
	Config     struct{ Labels map[string]string }
}

// containerStats passes on the engine's statistics. For a container in a sandbox's network namespace the engine has
// none, or returns an error: the node measures it itself.
func (s *containerServer) containerStats(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	if s.measure == nil {
		return s.engine.proxy(ctx, w, r, vars)
	}
	if err := httputils.ParseForm(r); err != nil {
		return err
	}
	var c statsTarget
	look := func() error {
		c = statsTarget{}
		return s.engine.container(ctx, vars["version"], vars["id"], &c)
	}
	if err := look(); err != nil {
		return err
	}
	_, task := c.Config.Labels[state.LabelTask]
	_, attached := c.Config.Labels[state.LabelAttached]
	inSandbox := (task || attached) && strings.HasPrefix(c.HostConfig.NetworkMode, "container:")
	if !inSandbox {
		return s.engine.proxy(ctx, w, r, vars)
	}
	first, err := s.usage(&c)
	if err != nil && c.State.Pid != 0 { // the engine's processes are on another machine
		return s.engine.proxy(ctx, w, r, vars)
	}
	w.Header().Set("Content-Type", "application/json")
	rc, out := http.NewResponseController(w), json.NewEncoder(w)
	stream := httputils.BoolValueOrDefault(r, "stream", true)
	oneShot := httputils.BoolValue(r, "one-shot")
	if !stream && (oneShot || c.State.Pid == 0) {
		if first == nil {
			first = &container.StatsResponse{ID: c.ID, Name: c.Name}
		}
		return out.Encode(first)
	}
	if stream && first != nil {
		if out.Encode(first) != nil {
			return nil // the client left
		}
	}
	_ = rc.Flush()
	tick := time.NewTicker(statsPeriod)
	defer tick.Stop()
	for last := first; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		now, err := s.usage(&c)
		if err != nil { // it has exited: it may be started again, or removed
			if !stream {
				return out.Encode(first)
			}
			if _, ok := errors.AsType[*engineError](look()); ok {
				return nil
			}
			last = nil
			continue
		}
		// The CPU usage is the difference to the previous sample.
		if last != nil {
			now.PreCPUStats, now.PreRead = last.CPUStats, last.Read
		}
		last = now
		if out.Encode(now) != nil || !stream {
			return nil
		}
		_ = rc.Flush()
	}
}

// usage measures a running container.
func (s *containerServer) usage(c *statsTarget) (*container.StatsResponse, error) {
	if c.State.Pid == 0 {
		return nil, errNotRunning
	}
	now, err := s.measure(c.State.Pid)
	if err != nil {
		return nil, err
	}
	now.ID, now.Name = c.ID, c.Name
	return now, nil
}

var errNotRunning = errors.New("the container does not run")
