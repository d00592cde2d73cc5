package control

import (
	"strconv"

	"github.com/docker/docker/api/server/httputils"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// createFiles makes a files task, through which `meshswarm cp` reaches the volumes of a replica that does not run.
func (r request) createFiles() (any, error) {
	var spec api.FilesSpec
	if err := httputils.ReadJSON(r.Request, &spec); err != nil {
		return nil, err
	}
	id := state.NewID()
	err := change(r.Backend, FindService, r.object, func(v state.View, s *state.Service) ([]state.Op, error) {
		if err := checkOneOffLimit(v, s); err != nil {
			return nil, err
		}
		place, err := findReplica(v, s, spec.Replica)
		if err != nil {
			return nil, err
		}
		// An engine creates no container without a command, so the task keeps that of its service.
		rev := s.OneOffRevision(v, state.Hook{Command: s.Spec.TaskTemplate.ContainerSpec.Args})
		rev.Spec.LogDriver = oneOffLogDriver(v, rev.Spec.LogDriver)
		t := r.newOneOff(id, s, rev)
		t.Files, t.Attached, t.Renewed = true, true, r.Now()
		t.Slot, t.NodeID = place.Slot, nodeOfReplica(v, s, place)
		return []state.Op{{Action: state.Create, Object: rev}, {Action: state.Create, Object: t}}, nil
	})
	return api.OneOff{TaskID: id}, err
}

// findReplica returns the place for api.FilesSpec.Replica.
func findReplica(v state.View, s *state.Service, replica string) (state.Place, error) {
	if s.Spec.Mode.Global != nil || s.Spec.Mode.GlobalJob != nil {
		return findGlobalReplica(v, s, replica)
	}
	if replica == "" {
		return state.Place{Slot: firstSlot(v, s)}, nil
	}
	slot, err := strconv.Atoi(replica)
	if err != nil || slot < 1 || !hasHadSlot(v, s, slot) {
		return state.Place{}, apierr.Invalid("service %s has no replica %s", s.Spec.Name, reason.Clip(replica, 64))
	}
	return state.Place{Slot: slot}, nil
}

// findGlobalReplica returns the place of a global service on a node, by default on the first one that has had a task.
func findGlobalReplica(v state.View, s *state.Service, node string) (state.Place, error) {
	for _, n := range v.Nodes() {
		place := state.Place{NodeID: n.ID}
		matches := node == "" || node == n.ID || node == n.Description.Hostname
		if matches && lastTaskIn(v, s, place) != nil {
			return place, nil
		}
	}
	if node == "" {
		return state.Place{}, apierr.Conflict("service %s has had no task on any node", s.Spec.Name)
	}
	return state.Place{}, apierr.Invalid("service %s has had no task on node %s", s.Spec.Name, reason.Clip(node, 64))
}

// hasHadSlot reports whether a slot is the first, or has left a task or data.
func hasHadSlot(v state.View, s *state.Service, slot int) bool {
	hasData := len(state.NewInventory(v).SlotClaims(s.Spec.Name, slot)) > 0
	return slot == 1 || hasData || lastTaskIn(v, s, state.Place{Slot: slot}) != nil
}

// nodeOfReplica returns the node for a files task, or "" if the scheduler is to find the replica's data. If the
// replica's next task has a node already, as in a crash loop, only the files there matter. For a service that does not
// follow its volumes, they are where it ran last.
func nodeOfReplica(v state.View, s *state.Service, place state.Place) string {
	last := lastTaskIn(v, s, place)
	if last == nil {
		return place.NodeID
	}
	followsVolumes, _ := state.WaitsForVolumes(s)
	isNext := last.ShouldRun() && !state.Terminal(last.Status.State)
	if isNext || !followsVolumes {
		return last.NodeID
	}
	return place.NodeID
}

// lastTaskIn returns the newest task of a place, or nil.
func lastTaskIn(v state.View, s *state.Service, place state.Place) (last *state.Task) {
	for _, t := range v.TasksByService(s.ID) {
		if t.Place() == place && (last == nil || t.CreatedAt.After(last.CreatedAt)) {
			last = t
		}
	}
	return last
}
