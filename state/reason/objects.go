package reason

import (
	"maps"

	"github.com/docker/docker/api/types/swarm"
)

// Label has an object's Table in the API's answers, because Docker's types have no field for it. It is among a task's
// labels, a service's labels, and the labels of a node's engine. It is never stored as a label.
const Label = "meshswarm.reasons"

// UserAgentToken in a request's User-Agent asks for the Label of services. Other clients do not get it: it is part of
// the spec there, so tools that compare specs would see a change for as long as an update is paused. The token is in
// that header because managers forward it to the leader.
const UserAgentToken = "meshswarm-reasons"

// Labeled returns labels with the table of these messages as their Label, or without one if that is empty. It does not
// change labels.
func Labeled(labels map[string]string, messages ...Message) map[string]string {
	table := TableOf(messages...)
	if _, has := labels[Label]; !has && table == "" {
		return labels
	}
	out := map[string]string{}
	maps.Copy(out, labels)
	delete(out, Label)
	if table != "" {
		out[Label] = string(table)
	}
	return out
}

// TaskMessage returns the message in a task's status.
func TaskMessage(t *swarm.Task) Message { return Table(t.Labels[Label]).Of(t.Status.Message) }

// TaskErr returns the error in a task's status.
func TaskErr(t *swarm.Task) Message { return Table(t.Labels[Label]).Of(t.Status.Err) }

// UpdateMessage returns the message of a service's update, if it has one.
func UpdateMessage(s *swarm.Service) Message {
	if s.UpdateStatus == nil {
		return Message{}
	}
	return Table(s.Spec.Labels[Label]).Of(s.UpdateStatus.Message)
}

// NodeMessage returns the message in a node's status.
func NodeMessage(n *swarm.Node) Message {
	return Table(n.Description.Engine.Labels[Label]).Of(n.Status.Message)
}

// DelaysStart reports whether the message of a task that is starting says what it waits for.
func (m Message) DelaysStart() bool {
	return m.Code == NotServing || m.Code == OtherPort || m.Code == NotHealthyYet
}
