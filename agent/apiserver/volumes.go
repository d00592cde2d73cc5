package apiserver

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strconv"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/versions"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/state"
)

// Cluster volumes share Docker's volume routes with the volumes of the node's engine. A name that both use refers to
// the engine's volume.

// clusterVolumesVersion is the API version that introduced cluster volumes.
const clusterVolumesVersion = "1.42"

// clusterVolume finds the cluster volume that a request to this manager means; nil if the engine has a volume of that
// name, or the swarm has none. If it also returns an error, the volume may be the engine's, which did not answer.
func (s *Server) clusterVolume(ctx context.Context, term string) (*state.ClusterVolume, error) {
	if versions.LessThan(httputils.VersionFromContext(ctx), clusterVolumesVersion) {
		return nil, nil
	}
	_, v, err := s.backend.View()
	if err != nil {
		return nil, nil
	}
	c, err := control.FindClusterVolume(v, term)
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
	if _, v, err := s.backend.View(); err == nil &&
		!versions.LessThan(httputils.VersionFromContext(ctx), clusterVolumesVersion) {
		ours = v.ClusterVolumes()
	}
	if len(ours) == 0 {
		return s.engine.proxy(ctx, w, r, vars)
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
		if answered, ok := errors.AsType[*engineError](err); ok && answered.code == http.StatusBadRequest {
			return apierr.Invalid("%w", err) // an unknown filter
		}
		// Without its engine, the node still lists the cluster volumes.
		s.log.Debug("engine's volumes", "err", err)
	}
	for _, c := range ours {
		if control.MatchVolume(f, c) {
			out.Volumes = append(out.Volumes, control.ToVolume(c))
		}
	}
	return httputils.WriteJSON(w, http.StatusOK, out)
}

func (s *Server) inspectVolume(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	if c, _ := s.clusterVolume(ctx, vars["name"]); c != nil {
		return httputils.WriteJSON(w, http.StatusOK, control.ToVolume(c))
	}
	return s.engine.proxy(ctx, w, r, vars)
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
		return s.leader.viaLeader(func(_ context.Context, w http.ResponseWriter, _ *http.Request,
			_ map[string]string) error {
			made, err := s.backend.CreateClusterVolume(req)
			if err != nil {
				return err
			}
			return httputils.WriteJSON(w, http.StatusCreated, made)
		})(ctx, w, r, vars)
	case isForwarded(ctx):
		return apierr.NoPage()
	}
	if m, _ := s.cfg.Member(); m.Volumes != nil {
		defer m.Volumes.Changed()
	}
	return s.engine.proxy(ctx, w, r, vars)
}

func (s *Server) updateVolume(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	return s.leader.viaLeader(func(_ context.Context, w http.ResponseWriter, r *http.Request,
		vars map[string]string) error {
		version, err := strconv.ParseUint(r.URL.Query().Get("version"), 10, 64)
		if err != nil {
			return apierr.Invalid("invalid volume version '%s': %w", r.URL.Query().Get("version"), err)
		}
		var req volume.UpdateOptions
		if err := httputils.ReadJSON(r, &req); err != nil {
			return err
		}
		return s.backend.UpdateClusterVolume(vars["name"], version, req.Spec)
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
		return apierr.Missing("volume", vars["name"])
	case c == nil:
		return s.deleteEngineVolume(ctx, w, r, vars)
	}
	return s.leader.viaLeader(func(_ context.Context, w http.ResponseWriter, r *http.Request,
		_ map[string]string) error {
		if err := s.backend.RemoveClusterVolume(c.ID, httputils.BoolValue(r, "force")); err != nil {
			return err
		}
		w.WriteHeader(http.StatusNoContent)
		return nil
	})(ctx, w, r, vars)
}
