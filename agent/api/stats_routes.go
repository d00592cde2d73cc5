package api

import (
	"context"
	"net/http"

	"github.com/docker/docker/api/server/httputils"

	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/raft/state"
)

// StatsSource has what a manager has measured. Its methods are safe for concurrent use.
type StatsSource interface {
	// Stats returns the last measurement of the whole swarm.
	Stats() ownapi.Stats
	// Service and Node return the figures of an ID; they are empty for one that has not been measured yet.
	Service(id string) ownapi.ServiceHistory
	Node(id string) ownapi.NodeHistory
	// ServeMetrics answers with the last measurement in Prometheus' text format.
	ServeMetrics(w http.ResponseWriter, r *http.Request)
}

// Replicas returns how many tasks of a service should run, and how many do. Tasks that have done their work and are not
// started again count for neither.
func Replicas(v state.View, s *state.Service) (desired, running uint64) {
	st := serviceStatus(v, s)
	if s.JobStatus == nil && st.CompletedTasks > 0 && finished(v, s) {
		st.DesiredTasks -= min(st.DesiredTasks, st.CompletedTasks)
	}
	return st.DesiredTasks, st.RunningTasks
}

// stats returns this manager's figures. They need no leader.
func (s *Server) stats() (StatsSource, state.View, error) {
	_, v, err := s.backend.view()
	if err != nil {
		return nil, v, err
	}
	if s.cfg.Stats == nil {
		return nil, v, notSupported("measuring the swarm" + notYet)
	}
	source := s.cfg.Stats()
	if source == nil {
		return nil, v, unavailable(textPreparing)
	}
	return source, v, nil
}

// getStats answers GET /meshswarm/stats.
func (s *Server) getStats(_ context.Context, w http.ResponseWriter, _ *http.Request, _ map[string]string) error {
	source, v, err := s.stats()
	if err != nil {
		return err
	}
	out := source.Stats()
	out.Volumes = state.ServiceVolumes(v)
	out.Overlaps = swarmOverlaps(v)
	return httputils.WriteJSON(w, http.StatusOK, out)
}

// serviceStats answers GET /meshswarm/stats/services/{id}.
func (s *Server) serviceStats(_ context.Context, w http.ResponseWriter, _ *http.Request, vars map[string]string) error {
	source, v, err := s.stats()
	if err != nil {
		return err
	}
	service, err := findService(v, vars["id"])
	if err != nil {
		return err
	}
	return httputils.WriteJSON(w, http.StatusOK, source.Service(service.ID))
}

// nodeStats answers GET /meshswarm/stats/nodes/{id}.
func (s *Server) nodeStats(_ context.Context, w http.ResponseWriter, _ *http.Request, vars map[string]string) error {
	source, v, err := s.stats()
	if err != nil {
		return err
	}
	n, err := findNode(v, vars["id"])
	if err != nil {
		return err
	}
	return httputils.WriteJSON(w, http.StatusOK, source.Node(n.ID))
}

// swarmMetrics answers GET /meshswarm/metrics.
func (s *Server) swarmMetrics(_ context.Context, w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	source, _, err := s.stats()
	if err == nil {
		source.ServeMetrics(w, r)
	}
	return err
}
