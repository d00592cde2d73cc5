package volumeset

import (
	"cmp"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/state"
)

// The planner learns from state.Usage where data is. A node becomes a holder only as the Node of a state.Replica, which
// is the leader's word: a worker can report any volume, and a holder gets the secret of the off-site store.

// indexReplicas prepares the planner for any question about services' data.
func (p *Planner) indexReplicas() {
	p.usage = state.NewUsage(p.View)
	p.replicas = map[string][]*state.Replica{}
	p.mounters = map[string][]*state.Replica{}

	for _, s := range p.View.Services() {
		seen := map[string]bool{}
		for _, r := range p.usage.Replicas(s) {
			if r.Node != nil {
				p.replicas[r.Node.ID] = append(p.replicas[r.Node.ID], r)
			}

			key := strings.Join(r.Volumes, "/")
			if seen[key] {
				continue
			}
			seen[key] = true
			for _, name := range r.Volumes {
				p.mounters[name] = append(p.mounters[name], r)
			}
		}
	}
}

// users returns the replicas that mount a volume of the set, by service.
func (p *Planner) users(s *state.VolumeSet) (all []*state.Replica) {
	for _, name := range s.Volumes {
		for _, r := range p.mounters[name] {
			if !slices.Contains(all, r) {
				all = append(all, r)
			}
		}
	}

	slices.SortStableFunc(all, func(a, b *state.Replica) int {
		return cmp.Or(strings.Compare(a.Service.Spec.Name, b.Service.Spec.Name), cmp.Compare(a.Slot, b.Slot))
	})
	return all
}

// services returns the services that use a set.
func (p *Planner) services(s *state.VolumeSet) (all []*state.Service) {
	if s.InPlace || s.Unnamed {
		for _, u := range s.Users {
			if service := p.View.ServiceByName(u.Service); service != nil {
				all = append(all, service)
			}
		}
		return slices.Compact(all)
	}

	for _, r := range p.users(s) {
		all = append(all, r.Service)
	}
	return slices.Compact(all)
}

// asks reports whether a service asks for copies.
func asks(s *state.Service) bool {
	hasLabel := s.Spec.Labels[state.LabelVolumeCopies] != "" || s.Spec.Labels[state.LabelVolumeOffSite] != ""
	if s.PendingDelete || !hasLabel {
		return false
	}
	policy, _ := state.ParseCopyPolicy(s.Spec.Labels)
	return policy.Active()
}

func replicaAsks(r *state.Replica) bool { return asks(r.Service) }

// runsElsewhere reports whether a replica has a task on another node than a holder.
func runsElsewhere(r *state.Replica, holderID string) bool {
	return r.Task != nil && r.Node.ID != holderID
}

func hasAll(n *state.Node, volumes []string) bool {
	return n != nil && !slices.ContainsFunc(volumes, func(name string) bool { return n.Volume(name) == nil })
}
