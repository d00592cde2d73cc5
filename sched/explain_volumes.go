package sched

import (
	"fmt"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/raft/state"
)

// volumesOf returns the volumes on a node that a service mounts or that were created for it: NAME (the SERVICE.SLOT
// that it was created for), or only NAME for one that was created by hand.
func volumesOf(n *nodeInfo, s *serviceInfo) []string {
	r := s.revision()
	var out []string
	for _, v := range n.node.Volumes {
		switch {
		case v.Service != s.service.Spec.Name && (r == nil || !slices.Contains(r.volumes, v.Name)):
		case v.Service == "":
			out = append(out, v.Name)
		default:
			out = append(out, fmt.Sprintf("%s (%s.%d)", v.Name, v.Service, v.Slot))
		}
	}
	return out
}

// explainSharers adds the services that share volumes with a service, and those of them that are on other nodes with
// their own data.
func (b *board) explainSharers(e *Explanation, s *serviceInfo) {
	at := b.runsOn(s.id)
	var here []string
	for _, o := range b.sharers(s.revision()) {
		name, node := b.services[o.rev.ServiceID].service.Spec.Name, b.runsOn(o.rev.ServiceID)
		if at == nil || node == nil || at == node {
			here = append(here, name)
			continue
		}
		e.Summary += fmt.Sprintf("; %s shares volume %s, but has data of its own on %s and stays there", name, o.volume,
			nodeName(node))
	}
	if len(here) > 0 {
		e.Summary += fmt.Sprintf("; it shares volumes with %s: they run on one node", strings.Join(here, ", "))
	}
}

// runsOn returns the node of a service's task if it has one replica, or nil.
func (b *board) runsOn(serviceID string) *nodeInfo {
	for _, t := range b.liveTasks(serviceID) {
		if t.NodeID != "" {
			return b.nodes[t.NodeID]
		}
	}
	return nil
}

// explain adds where the sets of a service are, and what has happened to them.
func (x *volumeSets) explain(e *Explanation) {
	for _, s := range x.view.VolumeSets() {
		if !slices.ContainsFunc(s.Users, func(u state.VolumeUser) bool { return u.Service == e.Service }) {
			continue
		}
		e.Summary += fmt.Sprintf("; volume %s is on %s", s.Name(), x.name(s.Holder))
		if text := s.CopiesText(x.name, x.b.now); text != "" {
			e.Summary += ", with copies: " + text
		}
		if text := s.FailoverText(); text != "" {
			e.Summary += "; it " + text
		}
		if s.Problem != "" {
			e.Summary += "; it " + s.Problem
		}
	}
}

// advice returns what a user can do for a task that waits for a set.
func (x *volumeSets) advice(t *state.Task, s *state.VolumeSet, volume string) string {
	holder := x.view.Node(s.Holder)
	switch {
	case !s.Open() || holder.Answers() && holder.Volume(volume) == nil || x.apart(x.b.tasks[t.ID], s) != "":
		return ""
	case holder.Answers() && holder.Leaving:
		return ""
	case holder.Answers():
		return "; `meshswarm volume move " + volume + " --to NODE` moves the volume"
	case s.Policy.Failover > 0 && s.Problem == "":
		return "; it starts from a copy when the node has been lost for " + s.Policy.Failover.String()
	}
	return "; `meshswarm volume restore " + volume + "` continues from the newest copy"
}
