package engine

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/volume"
	"github.com/docker/docker/errdefs"
	"github.com/docker/go-units"
)

// listFilters are the filters of a list.
var listFilters = map[string]bool{
	"ancestor": true, "before": true, "exited": true, "expose": true, "health": true, "id": true, "is-task": true,
	"isolation": true, "label": true, "name": true, "network": true, "publish": true, "since": true, "status": true,
	"volume": true,
}

// Containers implements Docker's container backend: the list.
func (e *Engine) Containers(_ context.Context, o *container.ListOptions) ([]*container.Summary, error) {
	if err := o.Filters.Validate(listFilters); err != nil {
		return nil, errdefs.InvalidParameter(err)
	}
	for _, status := range o.Filters.Get("status") {
		if err := container.ValidateContainerState(status); err != nil {
			return nil, errdefs.InvalidParameter(err)
		}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	all := slices.SortedFunc(maps.Values(e.containers), func(a, b *ctr) int { return b.Created.Compare(a.Created) })
	out := []*container.Summary{}
	for _, c := range all {
		if !o.All && o.Limit <= 0 && !c.Running && !o.Filters.Contains("status") {
			continue
		}
		s := c.stateLocked()
		if !e.matchesLocked(c, s, o.Filters) {
			continue
		}
		sum := &container.Summary{
			ID: c.ID, Names: []string{"/" + c.Name}, Image: c.Config.Image, ImageID: c.Image,
			Command: commandLine(c.Config),
			Created: c.Created.Unix(), Labels: c.Config.Labels, State: s.Status, Status: describeState(s),
			Mounts: c.Mounts, NetworkSettings: &container.NetworkSettingsSummary{Networks: c.networks()},
		}
		sum.HostConfig.NetworkMode = string(c.HostConfig.NetworkMode)
		out = append(out, sum)
		if o.Limit > 0 && len(out) == o.Limit {
			break
		}
	}
	return out, nil
}

// networks are those of a container, as Docker names them.
func (c *ctr) networks() map[string]*network.EndpointSettings {
	if n := c.HostConfig.NetworkMode; n.IsHost() || n.IsNone() {
		return map[string]*network.EndpointSettings{string(n): {NetworkID: string(n)}}
	}
	return map[string]*network.EndpointSettings{}
}

// commandLine is what a list shows of a container's command: arguments with spaces are quoted.
func commandLine(c *container.Config) string {
	args := slices.Concat([]string(c.Entrypoint), []string(c.Cmd))
	for i, a := range args {
		if i > 0 && strings.Contains(a, " ") {
			args[i] = "'" + a + "'"
		}
	}
	return strings.Join(args, " ")
}

// matchesLocked applies the filters of a list.
func (e *Engine) matchesLocked(c *ctr, s *container.State, f filters.Args) bool {
	exact := func(key string, values ...string) bool {
		return !f.Contains(key) || slices.ContainsFunc(values, func(v string) bool { return f.ExactMatch(key, v) })
	}
	health := container.NoHealthcheck
	if s.Health != nil {
		health = s.Health.Status
	}
	mounts := []string{}
	for _, m := range c.Mounts {
		mounts = append(mounts, m.Name, m.Destination, m.Source)
	}
	if f.Contains("publish") || f.Contains("expose") { // no ports are published here
		return false
	}
	for _, bound := range []string{"before", "since"} {
		for _, name := range f.Get(bound) {
			other, err := e.findLocked(name)
			if err != nil || c == other || c.Created.Before(other.Created) != (bound == "before") {
				return false
			}
		}
	}
	return f.MatchKVList("label", c.Config.Labels) && exact("status", s.Status) &&
		exact("network", string(c.HostConfig.NetworkMode)) && exact("health", health) &&
		(!f.Contains("name") || f.Match("name", "/"+c.Name) || f.Match("name", c.Name)) &&
		(!f.Contains("id") || f.Match("id", c.ID)) && exact("volume", mounts...) &&
		exact("ancestor", c.Config.Image, c.Image, strings.TrimPrefix(c.Image, "sha256:")) &&
		exact("exited", fmt.Sprint(s.ExitCode))
}

// describeState is the column STATUS of `docker ps`.
func describeState(s *container.State) string {
	at := func(t string) string {
		when, _ := time.Parse(time.RFC3339Nano, t)
		return units.HumanDuration(time.Since(when))
	}
	switch s.Status {
	case container.StateCreated:
		return "Created"
	case container.StateExited:
		return fmt.Sprintf("Exited (%d) %s ago", s.ExitCode, at(s.FinishedAt))
	case container.StatePaused:
		return "Up " + at(s.StartedAt) + " (Paused)"
	}
	if s.Health != nil && s.Health.Status != container.NoHealthcheck {
		health := strings.Replace(s.Health.Status, "starting", "health: starting", 1)
		return "Up " + at(s.StartedAt) + " (" + health + ")"
	}
	return "Up " + at(s.StartedAt)
}

// List implements Docker's volume backend.
func (v *volumes) List(_ context.Context, f filters.Args) ([]*volume.Volume, []string, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	out := []*volume.Volume{}
	for _, name := range slices.Sorted(maps.Keys(v.all)) {
		x := v.all[name]
		unused := len(x.Users) == 0
		if f.Contains("name") && !f.Match("name", name) || !f.MatchKVList("label", x.Labels) ||
			f.Contains("driver") && !f.ExactMatch("driver", "local") ||
			f.Contains("dangling") && (f.ExactMatch("dangling", "true") || f.ExactMatch("dangling", "1")) != unused {
			continue
		}
		out = append(out, x.api())
	}
	return out, nil, nil
}
