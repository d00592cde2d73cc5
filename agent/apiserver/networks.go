package apiserver

import (
	"context"
	"encoding/json"
	"net/http"
	"strconv"
	"time"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/versions"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/agent/node/listen"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// managersTimeout limits how long a worker waits for the managers when it answers a request about networks.
const managersTimeout = 3 * time.Second

// If an ID, a name or a prefix of an ID matches a network of the swarm, it means that network, and otherwise one of the
// engine.

func (s *Server) listNetworks(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	if err := httputils.ParseForm(r); err != nil {
		return err
	}
	f, err := filters.FromJSON(r.Form.Get("filters"))
	if err != nil {
		return err
	}
	if err := network.ValidateFilters(f); err != nil {
		return err
	}
	list, err := control.FilterNetworks(append(s.backend.Networks(), s.attachableNetworks(ctx)...), f,
		s.backend.UsedNetworks)
	if err != nil {
		return err
	}
	out := []any{}
	known := map[string]bool{}
	for _, n := range list {
		out = append(out, n)
		known[n.ID] = true
	}
	var local []json.RawMessage
	if err := s.engine.query(ctx, vars["version"], http.MethodGet, "/networks", r.URL.Query(), &local); err != nil {
		// Without its engine, the node still lists the swarm's networks.
		s.log.Debug("engine's networks", "err", err)
	}
	for _, raw := range local {
		// An engine in Docker's swarm also lists that swarm's networks, which clients would take for this swarm's.
		var n struct{ ID, Scope string }
		if json.Unmarshal(raw, &n) == nil && !known[n.ID] && n.Scope != validate.ScopeSwarm {
			out = append(out, raw)
		}
	}
	return httputils.WriteJSON(w, http.StatusOK, out)
}

// attachableNetworks returns the attachable networks that a worker does not carry. Containers on it can join them, too.
// Managers know all networks anyway.
func (s *Server) attachableNetworks(ctx context.Context) []network.Inspect {
	m, _ := s.cfg.Member()
	if _, manager := s.cfg.Node.Cluster(); manager || m.Attacher == nil ||
		s.cfg.Node.Status().State != swarm.LocalNodeStateActive {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, managersTimeout)
	defer cancel()
	all, err := m.Attacher.Attachable(ctx)
	if err != nil {
		s.log.Debug("ask the managers for networks", "err", err)
	}
	var out []network.Inspect
	known := s.cfg.Node.Assignments().Networks
	for _, n := range all {
		if _, ok := known[n.ID]; !ok {
			out = append(out, control.AssignedToNetworkInspect(n))
		}
	}
	return out
}

func (s *Server) inspectNetwork(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	q := r.URL.Query()
	verbose := false
	if v := q.Get("verbose"); v != "" {
		var err error
		if verbose, err = strconv.ParseBool(v); err != nil {
			return apierr.Invalid("invalid value for verbose: %s: %w", v, err)
		}
	}
	scope := q.Get("scope")
	if scope == validate.ScopeSwarm && state.OwnNetwork(vars["id"]) {
		return httputils.WriteJSON(w, http.StatusOK, control.OwnNetwork(vars["id"]))
	}
	if scope != validate.ScopeLocal {
		n, found, err := s.backend.Network(vars["id"], verbose)
		if err != nil {
			return err
		}
		if found {
			return httputils.WriteJSON(w, http.StatusOK, n)
		}
		for _, n := range s.attachableNetworks(ctx) {
			if n.ID == vars["id"] || n.Name == vars["id"] {
				return httputils.WriteJSON(w, http.StatusOK, n)
			}
		}
	}
	if scope == validate.ScopeSwarm {
		if s.engine.hasNetwork(vars["id"]) {
			return apierr.NotFound("%w", reason.Errorf("network %s not found in the swarm: it is this node's own; "+
				"`network create -d overlay NAME` makes one for services", vars["id"]))
		}
		return apierr.Missing("network", vars["id"])
	}
	return s.engine.proxy(ctx, w, r, vars)
}

func (s *Server) createNetwork(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	var req network.CreateRequest
	if err := peek(r, &req); err != nil {
		return err
	}
	if versions.LessThan(httputils.VersionFromContext(ctx), "1.48") {
		req.EnableIPv4 = nil
	}
	if isSwarmNetwork(req) {
		if !isForwarded(ctx) && !validate.PredefinedNetwork(req.Name) && s.engine.localNetwork(req.Name) {
			return control.NameTaken(req.Name)
		}
		return s.leader.viaLeader(func(_ context.Context, w http.ResponseWriter, _ *http.Request,
			_ map[string]string) error {
			resp, err := s.backend.CreateNetwork(req)
			if err != nil {
				return err
			}
			return httputils.WriteJSON(w, http.StatusCreated, resp)
		})(ctx, w, r, vars)
	}
	if isForwarded(ctx) {
		return apierr.NoPage()
	}
	if c, ok := s.cfg.Node.Cluster(); ok && c.Store().View().NetworkByName(req.Name) != nil {
		return control.NameTaken(req.Name)
	}
	return s.engine.createEngineNetwork(ctx, w, r, vars, &req)
}

// isSwarmNetwork reports whether a request creates a network of the swarm.
func isSwarmNetwork(req network.CreateRequest) bool {
	return req.Driver == validate.Overlay || req.Scope == validate.ScopeSwarm || req.Ingress
}

func (s *Server) deleteNetwork(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	_, found, err := s.backend.Network(vars["id"], false)
	if err != nil {
		return err
	}
	if !found && !isForwarded(ctx) {
		return s.engine.proxy(ctx, w, r, vars)
	}
	if !isForwarded(ctx) {
		s.containers.awaitExits(ctx, vars)
	}
	return s.leader.viaLeader(func(ctx context.Context, w http.ResponseWriter, _ *http.Request,
		_ map[string]string) error {
		if err := s.backend.RemoveNetwork(vars["id"]); err != nil {
			return err
		}
		w.WriteHeader(http.StatusNoContent)
		return nil
	})(ctx, w, r, vars)
}

// pruneNetworks removes unused networks of the swarm (on the leader) and of this node's engine.
func (s *Server) pruneNetworks(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	if err := httputils.ParseForm(r); err != nil {
		return err
	}
	f, err := filters.FromJSON(r.Form.Get("filters"))
	if err != nil {
		return err
	}
	prune := s.leader.viaLeader(func(_ context.Context, w http.ResponseWriter, _ *http.Request,
		_ map[string]string) error {
		report, err := s.backend.PruneNetworks(f)
		if err != nil {
			return err
		}
		return httputils.WriteJSON(w, http.StatusOK, report)
	})
	if isForwarded(ctx) {
		return prune(ctx, w, r, vars)
	}
	report := network.PruneReport{NetworksDeleted: []string{}}
	if _, ok := s.cfg.Node.Cluster(); ok {
		s.containers.awaitExits(ctx, vars)
		part := &listen.Buffer{}
		if err := prune(ctx, part, r, vars); err != nil {
			return err
		}
		if part.Code >= http.StatusBadRequest {
			(&engineError{code: part.Code, body: part.Bytes()}).write(w)
			return nil
		}
		if err := json.Unmarshal(part.Bytes(), &report); err != nil {
			return err
		}
	}
	var local network.PruneReport
	err = s.engine.query(ctx, vars["version"], http.MethodPost, "/networks/prune", r.URL.Query(), &local)
	if err != nil {
		return err
	}
	report.NetworksDeleted = append(report.NetworksDeleted, local.NetworksDeleted...)
	return httputils.WriteJSON(w, http.StatusOK, report)
}
