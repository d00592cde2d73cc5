package apiserver

import (
	"context"
	"net/http"
	"slices"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/state"
)

// A deployer's networks, volumes and statistics. Unlike those of the router, these handlers never ask the engine.

func (s *Server) listOwnNetworks(_ context.Context, w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	f, err := filters.FromJSON(r.FormValue("filters"))
	if err != nil {
		return err
	}
	b := s.backendFor(r)
	if _, err := b.Manager(); err != nil {
		return err
	}
	list, err := control.FilterNetworks(b.Networks(), f, b.UsedNetworks)
	if err != nil {
		return err
	}
	return httputils.WriteJSON(w, http.StatusOK, append([]network.Inspect{}, list...))
}

func (s *Server) inspectOwnNetwork(
	_ context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	if state.OwnNetwork(vars["id"]) {
		return httputils.WriteJSON(w, http.StatusOK, control.OwnNetwork(vars["id"]))
	}
	b := s.backendFor(r)
	if _, err := b.Manager(); err != nil {
		return err
	}
	n, found, err := b.Network(vars["id"], httputils.BoolValue(r, "verbose"))
	if err != nil {
		return err
	}
	if !found {
		return apierr.Missing("network", vars["id"])
	}
	return httputils.WriteJSON(w, http.StatusOK, n)
}

// answerOnLeader runs answer on the leader, with a backend limited to the caller's stacks, and writes its result with
// status. A nil result means no body.
func (s *Server) answerOnLeader(
	ctx context.Context, w http.ResponseWriter, r *http.Request, status int, answer func(*control.Backend) (any, error),
) error {
	return s.leader.viaLeader(func(context.Context, http.ResponseWriter, *http.Request, map[string]string) error {
		out, err := answer(s.backendFor(r))
		if err != nil {
			return err
		}
		if out == nil {
			w.WriteHeader(status)
			return nil
		}
		return httputils.WriteJSON(w, status, out)
	})(ctx, w, r, nil)
}

func (s *Server) createOwnNetwork(
	ctx context.Context, w http.ResponseWriter, r *http.Request, _ map[string]string,
) error {
	var req network.CreateRequest
	if err := peek(r, &req); err != nil {
		return err
	}
	if !isSwarmNetwork(req) {
		return forAdmins(callerOf(r), "a network of a node's engine")
	}
	return s.answerOnLeader(ctx, w, r, http.StatusCreated,
		func(b *control.Backend) (any, error) { return b.CreateNetwork(req) })
}

func (s *Server) deleteOwnNetwork(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	return s.answerOnLeader(ctx, w, r, http.StatusNoContent,
		func(b *control.Backend) (any, error) { return nil, b.RemoveNetwork(vars["id"]) })
}

func (s *Server) dryRunOwn(ctx context.Context, w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	var req api.DryRunRequest
	if err := peek(r, &req); err != nil {
		return err
	}
	return s.answerOnLeader(ctx, w, r, http.StatusOK, func(b *control.Backend) (any, error) { return b.DryRun(req) })
}

func (s *Server) listOwnClusterVolumes(
	_ context.Context, w http.ResponseWriter, r *http.Request, _ map[string]string,
) error {
	f, err := filters.FromJSON(r.FormValue("filters"))
	if err != nil {
		return err
	}
	_, v, err := s.backendFor(r).View()
	if err != nil {
		return err
	}
	list := volume.ListResponse{Volumes: []*volume.Volume{}}
	for _, c := range v.ClusterVolumes() {
		if control.MatchVolume(f, c) {
			list.Volumes = append(list.Volumes, control.ToVolume(c))
		}
	}
	return httputils.WriteJSON(w, http.StatusOK, list)
}

func (s *Server) inspectOwnVolume(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	return s.leader.viaLeader(func(context.Context, http.ResponseWriter, *http.Request, map[string]string) error {
		all, err := s.backendFor(r).SwarmVolumes(ctx)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(all, func(v api.SwarmVolume) bool { return v.Name == vars["name"] })
		if i < 0 {
			return apierr.Missing("volume", vars["name"])
		}
		return httputils.WriteJSON(w, http.StatusOK, all[i].Volume)
	})(ctx, w, r, vars)
}

// getOwnStats answers with the statistics of a deployer's stacks. It copies fields one by one, so that a new field
// stays hidden by default.
func (s *Server) getOwnStats(_ context.Context, w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	source, _, err := s.stats()
	if err != nil {
		return err
	}
	_, v, err := s.backendFor(r).View()
	if err != nil {
		return err
	}
	all, isOwn := source.Stats(), func(serviceID string) bool { return v.Service(serviceID) != nil }
	isOwnTraffic := func(x api.Traffic) bool { return isOwn(x.To) && (x.From == "" || isOwn(x.From)) }
	out := api.Stats{
		Time: all.Time, Interval: all.Interval, Nodes: []api.NodeStats{}, ClosedWebPorts: all.ClosedWebPorts,
		Services: keep(all.Services, func(x api.ServiceStats) bool { return isOwn(x.ID) }),
		Traffic:  keep(all.Traffic, isOwnTraffic),
		Sites:    keep(all.Sites, func(x api.SiteStats) bool { return isOwn(x.ServiceID) }),

		RefusedLogins: keep(all.RefusedLogins, func(x api.RefusedLogin) bool { return isOwn(x.ServiceID) }),
		OpenSites:     control.OwnSites(v, all.OpenSites),
		OpenPorts:     keep(all.OpenPorts, func(x api.OpenPort) bool { return isOwn(x.ServiceID) }),
		TroubledSites: control.OwnSites(v, all.TroubledSites), TroubledRecords: control.TroubledRecords(v),
	}
	for _, n := range all.Nodes {
		out.Nodes = append(out.Nodes, api.NodeStats{
			ID: n.ID, Reporting: n.Reporting, CPU: n.CPU, Cores: n.Cores, Memory: n.Memory, MemoryTotal: n.MemoryTotal,
			DiskFree: n.DiskFree, Ways: n.Ways,
			MachinePorts: keep(n.MachinePorts, func(x api.MachinePort) bool { return isOwn(x.Service) }),
		})
	}
	s.addServiceFacts(&out, v)
	s.addOwnRisks(&out, all, v, r)
	return httputils.WriteJSON(w, http.StatusOK, out)
}

// getOwnServiceStats answers with the history of one of a deployer's services.
func (s *Server) getOwnServiceStats(
	_ context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	source, _, err := s.stats()
	if err != nil {
		return err
	}
	_, v, err := s.backendFor(r).View()
	if err != nil {
		return err
	}
	service, err := control.FindService(v, vars["id"])
	if err != nil {
		return err
	}
	return httputils.WriteJSON(w, http.StatusOK, source.Service(service.ID))
}

// keep returns the wanted elements in a new slice, which is never nil.
func keep[T any](all []T, wanted func(T) bool) []T {
	return slices.DeleteFunc(append([]T{}, all...), func(x T) bool { return !wanted(x) })
}
