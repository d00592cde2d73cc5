package agent

import (
	"errors"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/logs/logstore"
	"github.com/meshswarm/meshswarm/agent/logs/tasklog"
	"github.com/meshswarm/meshswarm/state"
)

// newTaskLogs constructs what keeps and searches the logs of the node's tasks.
func (m *membership) newTaskLogs() *tasklog.Collector {
	return tasklog.New(tasklog.Config{
		Engine:   m.engine,
		Store:    m.logStore,
		SwarmID:  m.member.identity.SwarmID(),
		NodeID:   m.nodeID,
		Tasks:    func() map[string]state.AssignedTask { return m.assignments.Get().Tasks },
		Statuses: func() map[string]swarm.TaskStatus { return m.worker.Statuses() },
		Logger:   m.settings.Logger,
	})
}

// logsNotKept returns api.NodeStats.LogsNotKept.
func logsNotKept(s *logstore.Store) string {
	switch err := s.Failure(); {
	case err == nil:
		return ""
	case errors.Is(err, logstore.ErrDiskFull):
		return api.LogsDiskFull
	}
	return api.LogsWriteFailed
}
