package state

import (
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state/reason"
)

// This file says what it means when a task's program exits with code 0. The task's node decides, and records the
// result in the task's last status, so the leader and all clients agree.

// LabelMayFinish, whose only value is "true", is on a service whose Compose file does not say whether it is restarted.
// Its task is not restarted after code 0, unless it turns out to be a server (Task.Served).
const LabelMayFinish = "meshswarm-stack.may-finish"

// MayFinish reports whether an exit with code 0 would end the task's work for good, by LabelMayFinish.
func (t *AssignedTask) MayFinish() bool {
	return t.ServiceLabels[LabelMayFinish] == "true" && t.Spec.RestartPolicy == nil && t.mayBeNoServer()
}

// MayBeCommand is like MayFinish, and includes the restart policies under which code 0 ends any task for good.
func (t *AssignedTask) MayBeCommand() bool {
	return t.MayFinish() || (endsAtSuccess(t.Spec.RestartPolicy) && t.mayBeNoServer())
}

func (t *AssignedTask) mayBeNoServer() bool {
	hasClients := t.ServiceLabels[LabelWeb] != "" || len(portsOf(t.EndpointSpec)) > 0
	return t.Task.IsReplica() && !hasClients && !t.Task.Served
}

// MayBeCommand is AssignedTask.MayBeCommand for a task that follows the service's spec.
func (s *Service) MayBeCommand(t *Task) bool {
	a := AssignedTask{Task: *t, Spec: s.Spec.TaskTemplate, EndpointSpec: s.Spec.EndpointSpec}
	a.ServiceLabels = s.Spec.Labels
	return a.MayBeCommand()
}

func endsAtSuccess(policy *swarm.RestartPolicy) bool {
	return policy != nil && (policy.Condition == swarm.RestartPolicyConditionNone ||
		policy.Condition == swarm.RestartPolicyConditionOnFailure)
}

// Finished reports whether a task in a state, whose message has a code, has done the work of a service with this spec:
// it has completed, and is not restarted.
func Finished(spec *swarm.ServiceSpec, reached swarm.TaskState, message reason.Code) bool {
	if reached != swarm.TaskStateComplete {
		return false
	}

	policy := spec.TaskTemplate.RestartPolicy
	if policy == nil {
		return message == reason.RanOnce && MayExit(spec)
	}
	return endsAtSuccess(policy)
}

// HasFinished reports whether a task is a replica that has done the service's work.
func (s *Service) HasFinished(t *Task) bool {
	return t.IsReplica() && Finished(&s.Spec, t.Status.State, t.StatusMessage().Code)
}

// KeepFinished returns the ops for a change of a service that is no reason to do its work again. The tasks that have
// finished with the old spec then count as tasks of the next one, so no update replaces them.
func (v View) KeepFinished(old, next *Service) (ops []Op) {
	current := old.Revision()
	for _, t := range v.TasksByService(old.ID) {
		r := v.Revision(old.ID, t.SpecVersion)
		if !old.HasFinished(t) || r == nil || !SameButPlacement(r, current) {
			continue
		}

		kept := t.Clone()
		kept.SpecVersion = next.SpecVersion
		ops = append(ops, Op{Action: Update, Object: kept, Expected: t.Modified})
	}
	return ops
}

// IsReplica reports whether the task is neither a job's, nor a hook, nor a one-off command.
func (t *Task) IsReplica() bool { return !t.Hook && t.Iteration == 0 && !t.Single() }

// RanOnce reports whether the task has exited with code 0 while it was one that MayFinish.
func (t *Task) RanOnce() bool { return t.StatusMessage().Code == reason.RanOnce }
