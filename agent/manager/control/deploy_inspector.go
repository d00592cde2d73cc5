package control

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/state"
)

// inspector implements deploy.Inspector.
type inspector struct {
	cluster Cluster
	view    state.View
}

var errNotOnNode = errors.New("the data is not on the node's own disk")

// DeclaredVolumes implements deploy.Inspector.
func (i inspector) DeclaredVolumes(t deploy.Task) ([]string, error) {
	answer, err := i.ask(t.NodeID, state.VolumeRequest{Tasks: []string{t.ID}})
	return answer.Declared, err
}

// HasChanged implements deploy.Inspector.
func (i inspector) HasChanged(tasks []deploy.Task, targets []string, since time.Time) (bool, error) {
	s, n := i.view.Service(tasks[0].ServiceID), i.view.Node(tasks[0].NodeID)
	if n == nil {
		return false, errNotOnNode
	}

	var req state.VolumeRequest
	if !since.IsZero() {
		req.Age = time.Since(since)
	}

	usage := state.NewUsage(i.view)
	for _, t := range tasks {
		req.Tasks = append(req.Tasks, t.ID)
		replica := usage.ReplicaOn(s, t.Slot, n)

		for _, use := range replica.Uses() {
			switch {
			case !slices.Contains(targets, use.Target):
			case !use.IsOwn():
				return false, errNotOnNode
			case use.Path != "":
				req.Paths = append(req.Paths, use.Path)
			default:
				req.Names = append(req.Names, use.Volume)
			}
		}

		for _, p := range replica.Kept {
			if slices.Contains(targets, p.Path) {
				req.Names = append(req.Names, p.Volume)
			}
		}
	}

	req.Names, req.Paths = sortedSet(req.Names), sortedSet(req.Paths)
	answer, err := i.ask(n.ID, req)
	return answer.Changed, err
}

func (i inspector) ask(node string, req state.VolumeRequest) (state.VolumeAnswer, error) {
	ctx, cancel := context.WithTimeout(context.Background(), volumeTimeout)
	defer cancel()

	req.Do = state.VolumesInspectTasks
	return i.cluster.Volumes(ctx, node, req)
}
