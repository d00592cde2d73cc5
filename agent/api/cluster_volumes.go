package api

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/versions"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/raft/state"
)

// Cluster volumes share Docker's volume routes with the volumes of the node's engine. If both have a name, it means the
// engine's.

// clusterVolumesVersion is the API version that introduced them.
const clusterVolumesVersion = "1.42"

const maxVolumeName = 128 // every CSI plugin accepts this length

func toVolume(c *state.ClusterVolume) *volume.Volume {
	out := &volume.ClusterVolume{ID: c.ID, Meta: c.Meta, Spec: c.Spec.ClusterVolumeSpec, Info: c.Info}
	for _, p := range c.Published {
		out.PublishStatus = append(out.PublishStatus, &p.PublishStatus)
	}
	v := &volume.Volume{
		ClusterVolume: out,
		CreatedAt:     c.CreatedAt.String(),
		Driver:        c.Spec.Driver,
		Labels:        labels(c.Spec.Labels),
		Name:          c.Spec.Name,
		Options:       c.Spec.Options,
		Scope:         "global",
	}
	if c.Problem != "" {
		v.Status = map[string]any{"Problem": c.Problem}
	}
	if c.PendingDelete {
		if v.Status == nil {
			v.Status = map[string]any{}
		}
		v.Status["Removed"] = true
	}
	return v
}

func findClusterVolume(v state.View, term string) (*state.ClusterVolume, error) {
	if c := v.ClusterVolume(term); c != nil {
		return c, nil
	}
	if c := v.ClusterVolumeByName(term); c != nil && c.Spec.Name == term {
		return c, nil
	}
	return unique("volume", term, byPrefix(v, state.KindVolume, term, all[*state.ClusterVolume]))
}

// clusterVolume finds the cluster volume that a request to this manager means; nil if the engine has a volume of that
// name, or the swarm has none. If it also returns an error, the volume may be the engine's, which did not answer.
func (s *Server) clusterVolume(ctx context.Context, term string) (*state.ClusterVolume, error) {
	if versions.LessThan(httputils.VersionFromContext(ctx), clusterVolumesVersion) {
		return nil, nil
	}
	_, v, err := s.backend.view()
	if err != nil {
		return nil, nil
	}
	c, err := findClusterVolume(v, term)
	if err != nil || isForwarded(ctx) {
		return c, nil
	}
	var local volume.Volume
	err = s.engine.query(ctx, "", http.MethodGet, "/volumes/"+url.PathEscape(term), nil, &local)
	var answered *engineError
	switch {
	case err == nil:
		return nil, nil
	case errors.As(err, &answered) && answered.code == http.StatusNotFound:
		return c, nil
	}
	return c, err
}

// listVolumes adds the cluster volumes to the volumes of the node's engine.
func (s *Server) listVolumes(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	var ours []*state.ClusterVolume
	if _, v, err := s.backend.view(); err == nil &&
		!versions.LessThan(httputils.VersionFromContext(ctx), clusterVolumesVersion) {
		ours = v.ClusterVolumes()
	}
	if len(ours) == 0 {
		return s.proxy(ctx, w, r, vars)
	}
	f, err := filters.FromJSON(r.FormValue("filters"))
	if err != nil {
		return err
	}
	var out struct {
		Volumes  []any
		Warnings []string
	}
	if err := s.engine.query(ctx, vars["version"], http.MethodGet, "/volumes", r.URL.Query(), &out); err != nil {
		var answered *engineError
		if errors.As(err, &answered) && answered.code == http.StatusBadRequest {
			return invalid("%w", err) // an unknown filter
		}
		// Without its engine, the node still lists the cluster volumes.
		s.log.Debug("engine's volumes", "err", err)
	}
	for _, c := range ours {
		if matchVolume(f, c) {
			out.Volumes = append(out.Volumes, toVolume(c))
		}
	}
	return httputils.WriteJSON(w, http.StatusOK, out)
}

// matchVolume applies Docker's volume filters. A volume that is published on no node is dangling.
func matchVolume(f filters.Args, c *state.ClusterVolume) bool {
	dangling, err := f.GetBoolOrDefault("dangling", false)
	return err == nil && (!f.Contains("dangling") || dangling == (len(c.Published) == 0)) &&
		(!f.Contains("driver") || f.ExactMatch("driver", c.Spec.Driver)) &&
		(!f.Contains("name") || f.Match("name", c.Spec.Name)) &&
		(!f.Contains("label") || f.MatchKVList("label", c.Spec.Labels))
}

func (s *Server) inspectVolume(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	if c, _ := s.clusterVolume(ctx, vars["name"]); c != nil {
		return httputils.WriteJSON(w, http.StatusOK, toVolume(c))
	}
	return s.proxy(ctx, w, r, vars)
}

// createVolume creates a cluster volume if the request has a ClusterVolumeSpec.
func (s *Server) createVolume(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	var req volume.CreateOptions
	if err := peek(r, &req); err != nil {
		return err
	}
	switch {
	case req.ClusterVolumeSpec != nil:
		return s.viaLeader(func(_ context.Context, w http.ResponseWriter, _ *http.Request, _ map[string]string) error {
			made, err := s.backend.createClusterVolume(req)
			if err != nil {
				return err
			}
			return httputils.WriteJSON(w, http.StatusCreated, made)
		})(ctx, w, r, vars)
	case isForwarded(ctx):
		return notFound("page not found")
	}
	return s.proxy(ctx, w, r, vars)
}

func (s *Server) updateVolume(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	return s.viaLeader(func(_ context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
		version, err := strconv.ParseUint(r.URL.Query().Get("version"), 10, 64)
		if err != nil {
			return invalid("invalid volume version '%s': %w", r.URL.Query().Get("version"), err)
		}
		var req volume.UpdateOptions
		if err := httputils.ReadJSON(r, &req); err != nil {
			return err
		}
		return s.backend.updateClusterVolume(vars["name"], version, req.Spec)
	})(ctx, w, r, vars)
}

func (s *Server) deleteVolume(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	c, err := s.clusterVolume(ctx, vars["name"])
	switch {
	case err != nil:
		return err
	case c == nil && isForwarded(ctx):
		return notFound("volume %s not found", vars["name"])
	case c == nil:
		return s.proxy(ctx, w, r, vars)
	}
	return s.viaLeader(func(_ context.Context, w http.ResponseWriter, r *http.Request, _ map[string]string) error {
		if err := s.backend.removeClusterVolume(c.ID, httputils.BoolValue(r, "force")); err != nil {
			return err
		}
		w.WriteHeader(http.StatusNoContent)
		return nil
	})(ctx, w, r, vars)
}

// createClusterVolume stores the spec. The plugin creates the volume later; if that fails, the volume's status says
// why.
func (b *Backend) createClusterVolume(o volume.CreateOptions) (*volume.Volume, error) {
	spec := volumeSpec(o)
	if err := validateVolume(&spec); err != nil {
		return nil, err
	}
	id := state.NewID()
	err := b.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		if old := v.ClusterVolumeByName(spec.Name); old != nil {
			if old.PendingDelete {
				return nil, conflict("volume %s is still being removed", spec.Name)
			}
			return nil, conflict("volume %s already exists", spec.Name)
		}
		for _, s := range spec.Secrets {
			switch found := v.VolumeSecret(s.Secret); {
			case found == nil:
				return nil, invalid("secret not found: %s", s.Secret)
			case found.Spec.Driver != nil:
				return nil, invalid("secret %s comes from a driver, which gives it to tasks only: a volume needs "+
					"one with content", s.Secret)
			}
		}
		return []state.Op{{Action: state.Create, Object: &state.ClusterVolume{ID: id, Spec: spec}}}, nil
	})
	if err != nil {
		return nil, err
	}
	_, v, err := b.view()
	if err != nil {
		return nil, err
	}
	c := v.ClusterVolume(id)
	if c == nil {
		return nil, errors.New("the volume was removed as soon as it was created")
	}
	return toVolume(c), nil
}

// validateVolume fills in Docker's defaults and rejects what no plugin could do.
func validateVolume(s *state.VolumeSpec) error {
	switch {
	case s.Name == "":
		return invalid("meta: name must be provided")
	case len(s.Name) > maxVolumeName || !volumeName.MatchString(s.Name):
		return invalid("invalid name of a volume: %q: at most %d letters, digits, and _ . -, the first a letter or "+
			"digit", s.Name, maxVolumeName)
	case s.Driver == "" || s.Driver == "local":
		return invalid("driver must be specified: a cluster volume needs a CSI plugin (--driver NAME)")
	case s.AccessMode == nil:
		return invalid("AccessMode must not be nil")
	case (s.AccessMode.MountVolume == nil) == (s.AccessMode.BlockVolume == nil):
		return invalid("volume AccessMode must specify either Mount or Block access type")
	case strings.HasPrefix(s.Group, state.GroupPrefix):
		return invalid("invalid group %q: only mounts write it with %s", s.Group, state.GroupPrefix)
	}
	m := s.AccessMode
	if m.Scope == "" {
		m.Scope = volume.ScopeSingleNode
	}
	if m.Sharing == "" {
		m.Sharing = volume.SharingNone
	}
	if !slices.Contains([]volume.Scope{volume.ScopeSingleNode, volume.ScopeMultiNode}, m.Scope) {
		return invalid("invalid scope %q: use single or multi", m.Scope)
	}
	switch m.Sharing {
	case volume.SharingNone, volume.SharingReadOnly, volume.SharingOneWriter, volume.SharingAll:
	default:
		return invalid("invalid sharing %q: use none, readonly, onewriter or all", m.Sharing)
	}
	if r := s.CapacityRange; r != nil &&
		(r.RequiredBytes < 0 || r.LimitBytes < 0 || r.LimitBytes > 0 && r.LimitBytes < r.RequiredBytes) {
		return invalid("invalid capacity: at least %d bytes and at most %d", r.RequiredBytes, r.LimitBytes)
	}
	return validateAvailability(&s.Availability)
}

func validateAvailability(a *volume.Availability) error {
	switch *a {
	case "":
		*a = volume.AvailabilityActive
	case volume.AvailabilityActive, volume.AvailabilityPause, volume.AvailabilityDrain:
	default:
		return invalid("invalid availability %q: use active, pause or drain", *a)
	}
	return nil
}

// updateClusterVolume changes the availability. Nothing else can be changed.
func (b *Backend) updateClusterVolume(term string, version uint64, spec *volume.ClusterVolumeSpec) error {
	return b.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		old, err := findClusterVolume(v, term)
		if err != nil {
			return nil, err
		}
		if old.Version.Index != version {
			return nil, outOfSequence()
		}
		if spec == nil || spec.Availability == "" {
			return nil, nil
		}
		if err := validateAvailability(&spec.Availability); err != nil {
			return nil, err
		}
		c := old.Clone()
		c.Spec.Availability = spec.Availability
		return []state.Op{updateOp(c, true)}, nil
	})
}

// removeClusterVolume has the leader delete a volume that no task uses. With force, the tasks that use it are ended,
// and the leader waits only a moment for a plugin that does not answer.
func (b *Backend) removeClusterVolume(id string, force bool) error {
	return b.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		old := v.ClusterVolume(id)
		if old == nil {
			return nil, nil
		}
		if len(old.Published) > 0 && !force {
			return nil, invalid("volume %s is still in use on %s: drain it first (volume update --availability "+
				"drain %s)", old.Spec.Name, placesOf(v, old), old.Spec.Name)
		}
		c := old.Clone()
		c.PendingDelete, c.Forced = true, old.Forced || force
		return []state.Op{updateOp(c, true)}, nil
	})
}

// placesOf names the nodes on which a volume is published.
func placesOf(v state.View, c *state.ClusterVolume) string {
	var names []string
	for _, p := range c.Published {
		if n := v.Node(p.NodeID); n != nil {
			names = append(names, n.Name())
		} else {
			names = append(names, p.NodeID)
		}
	}
	return strings.Join(names, ", ")
}

// swarmVolumesOf lists the cluster volumes for GET /meshswarm/volumes.
func swarmVolumesOf(v state.View, f filters.Args) []ownapi.SwarmVolume {
	var out []ownapi.SwarmVolume
	for _, c := range v.ClusterVolumes() {
		if !matchVolume(f, c) {
			continue
		}
		x := ownapi.SwarmVolume{EngineVolume: state.EngineVolume{Volume: *toVolume(c)}, Node: placesOf(v, c)}
		for _, t := range v.Tasks() {
			if !state.Terminal(t.Status.State) &&
				slices.ContainsFunc(t.Volumes, func(u state.VolumeUse) bool { return u.ID == c.ID }) {
				x.UsedBy = append(x.UsedBy, t.Name())
			}
		}
		out = append(out, x)
	}
	return out
}

// attachments returns a task's cluster volumes.
func attachments(t *state.Task) (out []swarm.VolumeAttachment) {
	for _, u := range t.Volumes {
		out = append(out, swarm.VolumeAttachment{ID: u.ID, Source: u.Source, Target: u.Target})
	}
	return out
}
