package apiserver

import (
	"net/http"
	"slices"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/state"
)

// addOwnRisks adds to a deployer's statistics what threatens its deploys from outside its stacks: the end of its
// access, and the disks of the nodes that have its tasks or volumes. v is the deployer's view.
func (s *Server) addOwnRisks(out *api.Stats, all api.Stats, v state.View, r *http.Request) {
	if _, whole, err := s.backend.View(); err == nil {
		isOwn := func(u api.ExpiringUser) bool { return u.Name == callerOf(r).Name }
		out.ExpiringUsers = keep(control.ExpiringUsers(whole, s.cfg.Now()), isOwn)
	}
	used := map[string]bool{}
	for _, n := range v.Nodes() {
		used[n.ID] = len(n.Volumes)+len(n.Discards) > 0
	}
	for _, service := range v.Services() {
		for _, t := range v.TasksByService(service.ID) {
			used[t.NodeID] = true
		}
	}
	for _, n := range all.Nodes {
		i := slices.IndexFunc(out.Nodes, func(own api.NodeStats) bool { return own.ID == n.ID })
		if i >= 0 && used[n.ID] {
			out.Nodes[i].Disks = api.DisksWithoutPaths(n.Disks)
		}
	}
}
