package engine

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/api/types/backend"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/storage"
	"github.com/docker/docker/errdefs"
	"github.com/docker/go-connections/nat"
	"github.com/docker/go-units"

	"github.com/meshswarm/meshswarm/engine/shim"
)

// inspector answers what only reads containers: `docker inspect`, ps, stats and top.
type inspector struct {
	table    *containerTable
	runtimes *runtimes
	images   *imageStore
}

// ContainerInspect implements Docker's container backend.
func (in *inspector) ContainerInspect(
	_ context.Context, name string, _ backend.ContainerInspectOptions,
) (*container.InspectResponse, error) {
	in.table.mu.Lock()
	defer in.table.mu.Unlock()
	c, err := in.table.findLocked(name)
	if err != nil {
		return nil, err
	}
	args := slices.Concat([]string(c.Config.Entrypoint), []string(c.Config.Cmd))
	path := ""
	if len(args) > 0 {
		path, args = args[0], args[1:]
	}
	host, driver := *c.HostConfig, in.runtimes.of(c).driver()
	config := *c.Config
	if mode := c.HostConfig.NetworkMode; config.Hostname == "" && mode.IsContainer() {
		if other, err := in.table.findLocked(mode.ConnectedContainer()); err == nil { // else it is no longer known
			config.Hostname = in.table.hostnameLocked(other)
		}
	}
	return &container.InspectResponse{
		ContainerJSONBase: &container.ContainerJSONBase{
			ID: c.ID, Created: stamp(c.Created), Path: path, Args: args, State: c.stateLocked(), Image: c.Image,
			LogPath: filepath.Join(c.dir, shim.LogFile), Name: "/" + c.Name, RestartCount: c.Restarts,
			Driver: driver, Platform: "linux", HostConfig: &host,
			ResolvConfPath: filepath.Join(c.dir, "etc", "resolv.conf"),
			GraphDriver:    storage.DriverData{Name: driver, Data: map[string]string{}},
		},
		Mounts:          c.Mounts,
		Config:          &config,
		NetworkSettings: &container.NetworkSettings{Networks: c.networks()},
	}, nil
}

// Containers implements Docker's container backend: the list.
func (in *inspector) Containers(_ context.Context, o *container.ListOptions) ([]*container.Summary, error) {
	all, err := in.list(o)
	for i := 0; o.Size && i < len(all); i++ {
		all[i].SizeRw = in.table.writtenBytes(all[i].ID)
	}
	return all, err
}

func (in *inspector) list(o *container.ListOptions) ([]*container.Summary, error) {
	in.table.mu.Lock()
	defer in.table.mu.Unlock()
	if err := in.checkListLocked(o.Filters); err != nil {
		return nil, err
	}
	all := slices.SortedFunc(maps.Values(in.table.all), func(a, b *ctr) int { return b.Created.Compare(a.Created) })
	runningOnly := !o.All && o.Limit <= 0 && !o.Filters.Contains("status")
	out := []*container.Summary{}
	for _, c := range all {
		if runningOnly && !c.Running && !c.restarting {
			continue
		}
		s := c.stateLocked()
		if !in.matchesLocked(c, s, o.Filters) {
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

// checkListLocked checks the values of a list's filters.
func (in *inspector) checkListLocked(f filters.Args) error {
	exists := func(name string) error { _, err := in.table.findLocked(name); return err }
	if err := cmp.Or(f.WalkValues("before", exists), f.WalkValues("since", exists)); err != nil {
		return err
	}
	port := func(p string) error {
		_, ports := nat.SplitProtoPort(p)
		_, _, err := nat.ParsePortRange(ports)
		return err
	}
	return errdefs.InvalidParameter(cmp.Or(
		f.WalkValues("status", container.ValidateContainerState),
		f.WalkValues("health", container.ValidateHealthStatus),
		f.WalkValues("exited", func(code string) error { _, err := strconv.Atoi(code); return err }),
		f.WalkValues("expose", port), f.WalkValues("publish", port),
	))
}

// networks returns a container's networks under Docker's names: host, none, or no entry if it joins another
// container's.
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
func (in *inspector) matchesLocked(c *ctr, s *container.State, f filters.Args) bool {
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
	if (f.Contains("publish") || f.Contains("expose")) && !slices.ContainsFunc(f.Get("expose"), c.exposes) {
		return false // no ports are published here
	}
	if f.Contains("exited") && s.Status != container.StateExited {
		return false
	}
	sameImage := func(name string) bool { i, err := in.images.Get(name); return err == nil && i.ID.String() == c.Image }
	for _, bound := range []string{"before", "since"} {
		for _, name := range f.Get(bound) {
			other, err := in.table.findLocked(name)
			if err != nil || c == other || c.Created.Before(other.Created) != (bound == "before") {
				return false
			}
		}
	}
	matchesName := func() bool {
		return !f.Contains("name") || f.Match("name", "/"+c.Name) || f.Match("name", c.Name)
	}
	matchesID := func() bool { return !f.Contains("id") || f.Match("id", c.ID) }
	matchesAncestor := func() bool {
		if exact("ancestor", c.Config.Image, c.Image, strings.TrimPrefix(c.Image, "sha256:")) {
			return true
		}
		return in.images != nil && slices.ContainsFunc(f.Get("ancestor"), sameImage)
	}
	return f.MatchKVList("label", c.Config.Labels) &&
		exact("status", s.Status) &&
		exact("network", string(c.HostConfig.NetworkMode)) &&
		exact("health", health) &&
		matchesName() &&
		matchesID() &&
		exact("volume", mounts...) &&
		matchesAncestor() &&
		exact("exited", fmt.Sprint(s.ExitCode)) &&
		exact("isolation", "default") &&
		is(f, "is-task", c.isTask())
}

// exposes reports whether a container exposes one of some ports: FIRST[-LAST][/PROTOCOL].
func (c *ctr) exposes(ports string) bool {
	proto, ports := nat.SplitProtoPort(ports)
	first, last, _ := nat.ParsePortRangeToInt(ports)
	return slices.ContainsFunc(slices.Collect(maps.Keys(c.Config.ExposedPorts)), func(p nat.Port) bool {
		return p.Proto() == proto && first <= p.Int() && p.Int() <= last
	})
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
	case container.StateRestarting:
		return fmt.Sprintf("Restarting (%d) %s ago", s.ExitCode, at(s.FinishedAt))
	case container.StatePaused:
		return "Up " + at(s.StartedAt) + " (Paused)"
	}
	if s.Health != nil && s.Health.Status != container.NoHealthcheck {
		health := strings.Replace(s.Health.Status, "starting", "health: starting", 1)
		return "Up " + at(s.StartedAt) + " (" + health + ")"
	}
	return "Up " + at(s.StartedAt)
}
