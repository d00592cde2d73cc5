package engine

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/distribution/reference"
	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/volume"
	"github.com/docker/docker/errdefs"
	"github.com/docker/go-connections/nat"
	"github.com/docker/go-units"

	"github.com/meshswarm/meshswarm/agent/engine/images"
)

// Containers implements Docker's container backend: the list.
func (e *Engine) Containers(_ context.Context, o *container.ListOptions) ([]*container.Summary, error) {
	all, err := e.list(o)
	for i := 0; o.Size && i < len(all); i++ {
		all[i].SizeRw = e.writtenBytes(all[i].ID)
	}
	return all, err
}

func (e *Engine) list(o *container.ListOptions) ([]*container.Summary, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if err := e.checkListLocked(o.Filters); err != nil {
		return nil, err
	}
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

// checkListLocked checks the values of a list's filters.
func (e *Engine) checkListLocked(f filters.Args) error {
	exists := func(name string) error { _, err := e.findLocked(name); return err }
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
	if (f.Contains("publish") || f.Contains("expose")) && !slices.ContainsFunc(f.Get("expose"), c.exposes) {
		return false // no ports are published here
	}
	if f.Contains("exited") && s.Status != container.StateExited {
		return false
	}
	sameImage := func(name string) bool { i, err := e.images.Get(name); return err == nil && i.ID.String() == c.Image }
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
		(exact("ancestor", c.Config.Image, c.Image, strings.TrimPrefix(c.Image, "sha256:")) ||
			e.images != nil && slices.ContainsFunc(f.Get("ancestor"), sameImage)) &&
		exact("exited", fmt.Sprint(s.ExitCode)) && exact("isolation", "default") &&
		is(f, "is-task", c.Config.Labels["com.docker.swarm.task.id"] != "")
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
		if f.Match("name", name) && f.MatchKVList("label", x.Labels) && f.ExactMatch("driver", "local") &&
			is(f, "dangling", len(x.Users) == 0) {
			out = append(out, x.api())
		}
	}
	return out, nil, nil
}

func (r imageRoutes) list(_ context.Context, w http.ResponseWriter, req *http.Request, _ map[string]string) error {
	f := filtersOf(req)
	if name := req.Form.Get("filter"); name != "" { // before version 1.41 of the API
		f.Add("reference", name)
	}
	for _, name := range slices.Concat(f.Get("before"), f.Get("since")) {
		if _, err := r.images.Get(name); err != nil {
			return err
		}
	}
	return httputils.WriteJSON(w, http.StatusOK, r.imageSummaries(image.ListOptions{Filters: f}))
}

// matchesImage applies the filters of a list. It leaves an image only the names that the filter reference asks for.
func (e *Engine) matchesImage(i *images.Image, f filters.Args) bool {
	for bound, order := range map[string]int{"before": -1, "since": 1} {
		for _, name := range f.Get(bound) {
			if other, err := e.images.Get(name); err != nil || i.Created.Compare(other.Created) != order {
				return false
			}
		}
	}
	if !is(f, "dangling", len(i.RepoTags) == 0) || !selects(f, i.Config.Config.Labels, i.Created) {
		return false
	}
	if !f.Contains("reference") {
		return true
	}
	unwanted := func(name string) bool {
		ref, err := reference.ParseNormalizedNamed(name)
		return err != nil || !slices.ContainsFunc(f.Get("reference"), func(pattern string) bool {
			found, _ := reference.FamiliarMatch(pattern, ref)
			return found
		})
	}
	i.RepoTags = slices.DeleteFunc(slices.Clone(i.RepoTags), unwanted)
	i.RepoDigests = slices.DeleteFunc(slices.Clone(i.RepoDigests), unwanted)
	return len(i.RepoTags)+len(i.RepoDigests) > 0
}
