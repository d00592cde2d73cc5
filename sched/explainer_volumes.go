package sched

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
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

// sharedNode returns the node of the volumes that all replicas of a service share, or nil.
func (ex *explainer) sharedNode(s *serviceInfo, r *revisionInfo) *state.Node {
	if !ex.b.data.Shares(r.data) {
		return nil
	}
	// No replica has this slot.
	next := &state.Task{ServiceID: s.id, ServiceName: s.service.Spec.Name, SpecVersion: r.SpecVersion, Slot: -1}
	for _, tie := range ex.b.data.Ties(r.data, next) {
		if len(tie.Locations) == 1 && !tie.Loose {
			return tie.Locations[0].Node
		}
	}
	return nil
}

// maxClaims is how many claims an explanation names.
const maxClaims = 5

// explainClaims adds the claims that place the service's tasks.
func (ex *explainer) explainClaims(e *explanation, s *serviceInfo) {
	var all []reason.Message
	for _, c := range ex.b.data.PlacingClaims(s.service) {
		all = append(all, describeClaim(c.Node, c.Claim))
	}

	if len(all) > maxClaims {
		all = append(all[:maxClaims], reason.Sprintf("%d more", len(all)-maxClaims))
	}
	if len(all) > 0 {
		e.summarize("its tasks go to their claim on %s", reason.Join(all, ", and on "))
	}
}

func describeClaim(n *state.Node, claim state.Claim) reason.Message {
	what, whose := "volume ", "all replicas"
	name := reason.Public(claim.Name)
	switch claim.Kind {
	case state.PathDirectory:
		what = "directory "
		name = reason.Private(claim.Name)
	case state.PathKept:
		what = "the unnamed volume at "
	}
	if claim.Slot > 0 {
		whose = fmt.Sprint("replica ", claim.Slot)
	}
	if v := n.Volume(claim.Name); v != nil && v.Unchanged {
		whose += ", no data yet"
	}
	return reason.Sprintf("%s%s on %s (%s)", what, name, n.Name(), whose)
}

// whyWaitsForData returns what a task without a node waits for and what a user can do, if it waits for named volumes.
func (ex *explainer) whyWaitsForData(t *taskInfo) (why reason.Message, next time.Time) {
	b := ex.b
	if t.rev == nil {
		return reason.Message{}, next
	}
	if set, volume := b.data.NamedSetOf(t.rev.data, t.Task); set != nil {
		return reason.Sprintf("%s%s", t.StatusErr(), ex.advice(t.Task, set, volume)), next
	}
	tie := b.data.NamedTie(t.rev.data, t.Task)
	switch {
	case tie.Loose || !tie.Exists():
		return reason.Message{}, next
	case tie.Wait > 0:
		next = b.past(t.CreatedAt).Add(tie.Wait)
		return reason.Sprintf("%s; starts elsewhere with an empty volume in %s", t.StatusErr(),
			next.Sub(b.now).Round(time.Second)), next
	case len(tie.Locations) == 1 && tie.Locations[0].Node.Answers() && drained(tie.Locations[0].Node):
		return reason.Sprintf("%s; `meshswarm volume move %s --to NODE` moves the volume", t.StatusErr(),
			tie.Locations[0].Volume), next
	}
	return reason.Sprintf("%s; to start it elsewhere with an empty volume, set the service label %s=0s",
		t.StatusErr(), state.LabelVolumeWait), next
}

// explainSharers adds the services that share volumes with a service, and those of them that are on other nodes with
// their own data.
func (ex *explainer) explainSharers(e *explanation, s *serviceInfo) {
	at := ex.runsOn(s.id)
	var here []string
	for _, o := range ex.b.data.Sharers(s.revision().data) {
		name, node := ex.b.services[o.Spec.ServiceID].service.Spec.Name, ex.runsOn(o.Spec.ServiceID)
		if at == nil || node == nil || at == node {
			here = append(here, name)
			continue
		}
		e.summarize("%s shares volume %s, but has data of its own on %s and stays there", name, o.Volume,
			nodeName(node))
	}
	if len(here) > 0 {
		e.summarize("it shares volumes with %s: they run on one node", strings.Join(here, ", "))
	}
}

// runsOn returns the node of a service's first live task that has a node, or nil.
func (ex *explainer) runsOn(serviceID string) *nodeInfo {
	for _, t := range ex.b.liveTasks(serviceID) {
		if t.NodeID != "" {
			return ex.b.nodes[t.NodeID]
		}
	}
	return nil
}

// explainSets adds where the sets of a service are, and what has happened to them.
func (ex *explainer) explainSets(e *explanation) {
	b := ex.b
	for _, s := range b.view.VolumeSets() {
		if !slices.ContainsFunc(s.Users, func(u state.VolumeUser) bool { return u.Service == e.Service }) {
			continue
		}
		e.summarize("volume %s is on %s", s.PublicName(), b.data.NodeName(s.Holder))
		if text := s.CopiesText(b.data.NodeName, b.now); text != "" {
			e.summary = reason.Sprintf("%s, with copies: %s", e.summary, text)
		}
		if text := s.FailoverText(); text != "" {
			e.summarize("it %s", text)
		}
		if s.Problem != "" {
			e.summarize("it %s", s.Reasons.Of(s.Problem))
		}
	}
}

// advice returns what a user can do for a task that waits for a set.
func (ex *explainer) advice(t *state.Task, s *state.VolumeSet, volume string) string {
	holder := ex.b.view.Node(s.Holder)
	switch {
	case !s.Open():
		return ""
	case holder.Answers() && holder.Volume(volume) == nil:
		return ""
	case !ex.b.data.WhyNotOnHolder(ex.b.tasks[t.ID].rev.data, t, s).Empty():
		return ""
	case holder.Answers() && holder.Leaving:
		return ""
	case holder.Answers():
		return "; `meshswarm volume move " + volume + " --to NODE` moves the volume"
	case s.Policy.Failover > 0 && s.Problem == "":
		return "; it starts from a copy when the node has been lost for " + s.Policy.Failover.String()
	case holder != nil && s.AwaitsHolder():
		return "; start that node, because the copies may lack its last writes"
	}
	return "; `meshswarm volume restore " + volume + "` continues from the newest copy"
}
