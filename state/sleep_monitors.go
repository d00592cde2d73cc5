package state

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"
)

// This file decides what the monitors of a stack are told while it does not run (sitespec.Site.Passive).

// isUnavailable reports whether a service that does not run counts as down. Only a healthy stack falls asleep, so one
// that has slept counts as up while the nodes of its data can start tasks. One that a user has stopped is down until it
// serves again.
func (v View) isUnavailable(s *Service) bool {
	switch s.Sleep.Phase {
	case "", SleepClosing:
		return !s.Stopped.IsZero()
	case SleepWaking:
		if s.Sleep.Woken.IsZero() {
			return true
		}
	}

	return slices.ContainsFunc(v.ServicesByStack(s.Spec.Labels[LabelStack]), v.lacksDataNode)
}

// TakesTasks reports whether a node is ready and active. n may be nil.
func (n *Node) TakesTasks() bool {
	return n != nil && n.Status.State == swarm.NodeStateReady && n.Spec.Availability == swarm.NodeAvailabilityActive
}

// lacksDataNode reports whether a service's next tasks need data on a node that takes no tasks, or has been removed.
func (v View) lacksDataNode(s *Service) bool {
	if waits, _ := WaitsForVolumes(s); !waits || s.PendingDelete {
		return false
	}

	hasNode := map[string]bool{} // by Claim.Name
	for _, n := range v.Nodes() {
		for _, c := range n.Claims {
			if c.Service != s.Spec.Name || !(NodeClaim{c, n}).IsMountedBy(s) {
				continue
			}
			if !v.holder(c.Name, n).TakesTasks() {
				return true
			}
			hasNode[c.Name] = true
		}
	}

	return slices.ContainsFunc(v.Cluster().LostVolumes, func(l LostVolume) bool {
		isMissed := l.Service == s.Spec.Name && l.Chosen == "" && !hasNode[l.Name]
		return isMissed && mountsLost(s, l)
	})
}

// holder returns the node that holds a replicated volume, and otherwise the node with the claim on it.
func (v View) holder(volume string, claimed *Node) *Node {
	if set := v.VolumeSetOf(volume); set != nil {
		return v.Node(set.Holder)
	}
	return claimed
}

// mountsLost reports whether the next task of a lost volume's slot would mount it.
func mountsLost(s *Service, l LostVolume) bool {
	return slices.ContainsFunc(nextClaims(s, l.Slot, &Node{}), func(c Claim) bool { return c.Name == l.Name })
}
