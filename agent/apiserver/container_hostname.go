package apiserver

import (
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// taskWithHostname returns the ID of the task that has a default host name, or an ID that begins with it. It returns ""
// if there is none. Tasks that follow each other may share a name, and the one that should run is preferred then.
func taskWithHostname(tasks map[string]state.AssignedTask, name string) (id string) {
	rank := func(t state.Task) int {
		switch t.DesiredState {
		case swarm.TaskStateReady: // it has not started
			return 1
		case swarm.TaskStateRunning, swarm.TaskStateComplete:
			return 3
		}
		return 2
	}

	best := 0
	for _, a := range tasks {
		t := a.Task
		if t.Hostname != name && !strings.HasPrefix(t.ID, name) {
			continue
		}

		isNewer := rank(t) == best && t.Version.Index > tasks[id].Task.Version.Index
		if rank(t) > best || isNewer {
			id = t.ID
			best = rank(t)
		}
	}
	return id
}
