package worker

import (
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// endedTask is a task that has ended, and that the leader has not ordered to stop, as far as its node knows.
type endedTask struct {
	state.AssignedTask
	end      swarm.TaskState
	ranOnce  bool   // see state.Task.RanOnce
	attempts uint64 // how often the node has started it again after it had ended by itself
	unnamed  unnamedVolumes
}

// unnamedVolumes says which kinds of unnamed volumes a task's container has.
type unnamedVolumes struct {
	kept      bool // the next container gets it, too
	anonymous bool // it is deleted with the container
}

// whyWait returns why an ended task has to wait for a leader, or "" if its node may start it again alone.
//
// The node cannot know whether a leader has replaced the task meanwhile. So it starts a task only if no leader could
// have replaced it, or if the task serves a site and has no data, so that a duplicate does no harm.
func whyWait(t endedTask, a state.Assignments) string {
	spec := t.Spec.ContainerSpec
	switch {
	case t.Task.OneOff:
		return "it is a one-off command, which is never repeated"
	case t.Task.Hook:
		return "it is a hook, which only a leader runs again"
	case t.Task.Iteration > 0 || t.Task.DesiredState == swarm.TaskStateComplete:
		return "it belongs to a job, which only a leader runs again"
	case t.Task.DesiredState != swarm.TaskStateRunning:
		return whyHeld
	case spec == nil || terminal(t.Task.Status.State):
		return whyEnded
	case !t.policyRestarts():
		return "its restart policy does not start it again"
	case len(spec.Secrets)+len(spec.Configs) > 0:
		return "it needs secrets, configs or files of its project, which only a leader hands out"
	case len(t.Task.Volumes) > 0:
		return "it has a cluster volume, which another node may be using"
	case t.hasVolumeInSet(a):
		return "it has a replicated, backed-up or moving volume, which another node may have taken over"
	case t.unnamed.anonymous:
		return "a new container would lose the files in its unnamed volume"
	case t.staysOnNode(a) || quorumNeeds(a, t.Task.NodeID):
		return ""
	case t.ServiceLabels[state.LabelWeb] == "":
		return "it serves no site, and may have been replaced on another node"
	case t.unnamed.kept || len(writables(t.AssignedTask)) > 0:
		return "it writes to a volume or directory, and may have been replaced on another node"
	}
	return ""
}

func endedItself(end swarm.TaskState) bool { return end != swarm.TaskStateShutdown }

// policyRestarts reports whether the restart policy allows another start. It ignores the policy's window.
func (t endedTask) policyRestarts() bool {
	p := t.Spec.RestartPolicy
	switch {
	case p == nil:
		return !t.ranOnce
	case p.Condition == swarm.RestartPolicyConditionNone:
		return false
	case p.Condition == swarm.RestartPolicyConditionOnFailure && t.end == swarm.TaskStateComplete:
		return false
	}
	isLimited := p.MaxAttempts != nil && *p.MaxAttempts > 0
	return !isLimited || !endedItself(t.end) || t.attempts < *p.MaxAttempts
}

func (t endedTask) hasVolumeInSet(a state.Assignments) bool {
	node := swarm.NodeDescription{Hostname: a.Nodes[t.Task.NodeID].Hostname}
	named := state.TaskVolumes(&t.Task, t.Spec.ContainerSpec, t.ServiceLabels, node)
	for _, set := range a.VolumeSets {
		for _, name := range set.Volumes {
			// A kept volume is in a set only while it moves, and may be this task's.
			if slices.Contains(named, name) || (t.unnamed.kept && state.IsKept(name)) {
				return true
			}
		}
	}
	return false
}

// staysOnNode reports whether the leader would wait for the task's node instead of replacing the task elsewhere,
// however long the node is down.
func (t endedTask) staysOnNode(a state.Assignments) bool {
	if isGlobal := t.Task.Slot == 0; isGlobal {
		return true
	}
	if t.Spec.Placement != nil {
		for _, constraint := range t.Spec.Placement.Constraints {
			if allowsOnly(constraint, t.Task.NodeID, a.Nodes) {
				return true
			}
		}
	}
	_, givesUpData := t.ServiceLabels[state.LabelVolumeWait]
	return !givesUpData && len(state.LocalVolumes(t.Spec.ContainerSpec)) > 0
}

// allowsOnly reports whether a constraint matches only this node, by its ID or host name. Constraints on labels never
// count, because a node does not know the labels of the others.
func allowsOnly(constraint, nodeID string, nodes map[string]state.AssignedNode) bool {
	key, value, _ := strings.Cut(constraint, "==")
	value = strings.TrimSpace(value)
	switch strings.ToLower(strings.TrimSpace(key)) {
	case "node.id":
		return strings.EqualFold(value, nodeID)
	case "node.hostname":
		for id, n := range nodes {
			if id != nodeID && strings.EqualFold(value, n.Hostname) {
				return false
			}
		}
		return strings.EqualFold(value, nodes[nodeID].Hostname)
	}
	return false
}

// quorumNeeds reports whether the swarm has no quorum without a node, because the node is one of at most two managers.
// No leader can have replaced its tasks while it was down.
func quorumNeeds(a state.Assignments, nodeID string) bool {
	managers := 0
	for _, n := range a.Nodes {
		if n.ControlAddr != "" {
			managers++
		}
	}
	return a.Nodes[nodeID].ControlAddr != "" && managers <= 2
}
