package apiserver

import (
	"context"
	"net/http"

	"github.com/docker/docker/api/server/httputils"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// StatsSource has what a manager has measured. Its methods are safe for concurrent use.
type StatsSource interface {
	// Stats returns the last measurement of the whole swarm.
	Stats() api.Stats
	// Service and Node return the figures of an ID; they are empty for one that has not been measured yet.
	Service(id string) api.ServiceHistory
	Node(id string) api.NodeHistory
	// ServeMetrics answers with the last measurement in Prometheus' text format.
	ServeMetrics(w http.ResponseWriter, r *http.Request)
}

// stats returns this manager's figures. They need no leader.
func (s *Server) stats() (StatsSource, state.View, error) {
	_, v, err := s.backend.View()
	if err != nil {
		return nil, v, err
	}
	m, _ := s.cfg.Member()
	if m.Stats == nil {
		return nil, v, apierr.NotSupported("measuring the swarm is not supported yet")
	}
	source := m.Stats()
	if source == nil {
		return nil, v, control.ErrPreparing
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
	s.addServiceFacts(&out, v)
	out.FailingDisks = map[string]string{}
	for _, n := range v.Nodes() {
		if n.Disk.Err != "" {
			out.FailingDisks[n.ID] = n.Disk.Err
		}
	}
	out.BackupGaps = append(control.BackupGaps(v, s.cfg.Now()), out.BackupGaps...)
	out.Webhooks = api.WebhooksOf(v.Webhooks()...)
	out.ExpiringUsers = control.ExpiringUsers(v, s.cfg.Now())
	out.Overlaps = control.SwarmOverlaps(v)
	if c := v.Cluster(); c != nil {
		out.LostVolumes = c.LostVolumes
		out.LostChanges = api.LostChangesOf(c.Spec.Labels)
	}
	return httputils.WriteJSON(w, http.StatusOK, out)
}

// addServiceFacts adds what a view knows about its services.
func (s *Server) addServiceFacts(out *api.Stats, v state.View) {
	usage := state.NewUsage(v)
	out.Volumes = usage.Volumes()
	out.VolumeSets = v.VolumeSets()
	out.Paths = usage.Paths()
	out.Discards = control.Discards(v)
	out.StopFirst = control.StopFirst(v)
	out.Rollbacks = map[string]string{}
	var causes []reason.Message
	for _, service := range v.Services() {
		if service.RollbackCause != "" && service.UpdateStatus != nil {
			out.Rollbacks[service.ID] = service.RollbackCause
			causes = append(causes, service.Reasons.Of(service.RollbackCause))
		}
	}
	out.Reasons = reason.TableOf(causes...)
	out.FailedDeploys = control.FailedDeploys(v)
	out.OlderDefaults = control.OlderDefaults(v)
	out.Sleepers = control.Sleepers(v)
	if c := v.Cluster(); c != nil && c.Backups != nil {
		out.Backups = &c.Backups.BackupStatus
		out.Verification = c.Backups.Verification
	}
}

// serviceStats answers GET /meshswarm/stats/services/{id}.
func (s *Server) serviceStats(_ context.Context, w http.ResponseWriter, _ *http.Request, vars map[string]string) error {
	source, v, err := s.stats()
	if err != nil {
		return err
	}
	service, err := control.FindService(v, vars["id"])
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
	n, err := control.FindWorkingNode(v, vars["id"])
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
