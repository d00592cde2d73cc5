package engine

import (
	"context"

	"github.com/docker/docker/api/types/backend"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
)

// ContainersPrune implements Docker's container backend.
func (e *Engine) ContainersPrune(_ context.Context, f filters.Args) (*container.PruneReport, error) {
	out := &container.PruneReport{}
	e.mu.Lock()
	var ids []string
	for id, c := range e.containers {
		if !c.Running && f.MatchKVList("label", c.Config.Labels) {
			ids = append(ids, id)
		}
	}
	e.mu.Unlock()
	for _, id := range ids {
		if err := e.ContainerRm(id, &backend.ContainerRmConfig{}); err != nil {
			return out, err
		}
		out.ContainersDeleted = append(out.ContainersDeleted, id)
	}
	return out, nil
}
