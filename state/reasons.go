package state

import (
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state/reason"
)

// StatusMessage returns the message in the task's status.
func (t *Task) StatusMessage() reason.Message { return t.Reasons.Of(t.Status.Message) }

// StatusErr returns the error in the task's status.
func (t *Task) StatusErr() reason.Message { return t.Reasons.Of(t.Status.Err) }

// SetMessages sets the message and the error in the task's status.
func (t *Task) SetMessages(message, err reason.Message) {
	t.Status.Message = message.String()
	t.Status.Err = err.String()
	t.Reasons = reason.TableOf(message, err)
}

// UpdateMessage returns the message of the service's update, if it has one.
func (s *Service) UpdateMessage() reason.Message {
	if s.UpdateStatus == nil {
		return reason.Message{}
	}
	return s.Reasons.Of(s.UpdateStatus.Message)
}

// SetUpdate gives the service an update status with a message, and with the cause of a rollback that has completed, if
// there is one.
func (s *Service) SetUpdate(st swarm.UpdateStatus, message, rollbackCause reason.Message) {
	st.Message = message.String()
	s.UpdateStatus = &st
	s.RollbackCause = rollbackCause.String()
	s.Reasons = reason.TableOf(message, rollbackCause)
}

// StatusMessage returns the message in the node's status.
func (n *Node) StatusMessage() reason.Message { return n.Reasons.Of(n.Status.Message) }

// SetMessage sets the message in the node's status.
func (n *Node) SetMessage(message reason.Message) {
	n.Status.Message = message.String()
	n.Reasons = reason.TableOf(message)
}

// reasonsEntry begins the name of the entry of a PortStatus that stands for a table.
const reasonsEntry = "reasons "

// PackReasons returns a status that carries its table, for a worker's record and its reports, which have room only for
// Docker's type. Like Observed, the table is an entry of the PortStatus. It does not leave the node in this form.
func PackReasons(st swarm.TaskStatus, table reason.Table) swarm.TaskStatus {
	if table != "" {
		entry := swarm.PortConfig{Name: reasonsEntry + string(table)}
		st.PortStatus.Ports = append(slices.Clip(st.PortStatus.Ports), entry)
	}
	return st
}

// UnpackReasons reverses PackReasons.
func UnpackReasons(st swarm.TaskStatus) (swarm.TaskStatus, reason.Table) {
	ports := st.PortStatus.Ports
	if len(ports) == 0 {
		return st, ""
	}
	last := len(ports) - 1
	table, ok := strings.CutPrefix(ports[last].Name, reasonsEntry)
	if !ok {
		return st, ""
	}
	st.PortStatus.Ports = append([]swarm.PortConfig(nil), ports[:last]...)
	return st, reason.Table(table)
}
