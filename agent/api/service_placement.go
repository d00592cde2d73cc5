package api

import (
	"context"
	"net/http"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/raft/state"
)

func (s *Server) explainService(
	_ context.Context, w http.ResponseWriter, _ *http.Request, vars map[string]string,
) error {
	_, v, err := s.backend.view()
	if err != nil {
		return err
	}
	svc, err := findService(v, vars["id"])
	if err != nil {
		return err
	}
	if s.cfg.Explain == nil {
		return notSupported("explaining where the tasks of a service run is not supported here")
	}
	out, err := s.cfg.Explain(v, svc.ID, s.cfg.Now())
	if err != nil {
		return err
	}
	return httputils.WriteJSON(w, http.StatusOK, out)
}

func (s *Server) rebalanceService(
	_ context.Context, w http.ResponseWriter, _ *http.Request, vars map[string]string,
) error {
	moves, err := s.backend.rebalance(vars["id"])
	if err != nil {
		return err
	}
	return httputils.WriteJSON(w, http.StatusOK, ownapi.RebalanceResponse{Moves: moves})
}

// rebalance requests the fewest moves that spread a service evenly, by the rules of its updates.
func (b *Backend) rebalance(term string) ([]state.Move, error) {
	if _, err := b.manager(); err != nil {
		return nil, err
	}
	if b.planRebalance == nil {
		return nil, notSupported("rebalancing services is not supported here")
	}
	var moves []state.Move
	err := b.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		moves = []state.Move{}
		old, err := findService(v, term)
		if err != nil {
			return nil, err
		}
		if err := checkRebalance(old); err != nil {
			return nil, err
		}
		now := b.now()
		plan, err := b.planRebalance(v, old.ID, now)
		if err != nil || len(plan) == 0 {
			return nil, err
		}
		moves = plan
		s := old.Clone()
		s.Rebalance = &state.Rebalance{Requested: now}
		for _, m := range plan {
			s.Rebalance.Tasks = append(s.Rebalance.Tasks, m.TaskID)
		}
		// This does not count as a change of the spec, so that it does not put a user's update out of sequence.
		return []state.Op{updateOp(s, false)}, nil
	})
	return moves, err
}

// checkRebalance rejects a rebalancing while the service's tasks are being replaced anyway.
func checkRebalance(s *state.Service) error {
	name := s.Spec.Name
	if m := state.ModeOf(s.Spec.Mode); m != state.ModeReplicated {
		return invalid("service %s is in %s mode: only replicated services can be rebalanced", name, m)
	}
	if s.Rebalance != nil {
		return conflict("service %s is being rebalanced already: %d tasks are to move", name, len(s.Rebalance.Tasks))
	}
	if s.UpdateStatus == nil {
		return nil
	}
	switch s.UpdateStatus.State {
	case swarm.UpdateStateUpdating, swarm.UpdateStateRollbackStarted:
		return conflict("service %s is being updated: rebalance it when that is over", name)
	case swarm.UpdateStatePaused, swarm.UpdateStateRollbackPaused:
		return conflict("the last update of service %s is paused (%s): update it again or roll it back, then "+
			"rebalance it", name, s.UpdateStatus.Message)
	}
	return nil
}
