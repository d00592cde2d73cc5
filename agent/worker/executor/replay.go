package executor

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/state"
)

// A database replays its log when it starts on a volume from a snapshot. That can take any time, and begins again if
// the task is stopped. So no health check stops a task on such a volume until its service has been healthy there.

const (
	// maxReplay is the age of a volume at which its tasks are judged as usual. healthyServices is lost when the node
	// restarts, and a task that hangs must not be spared for good.
	maxReplay = 24 * time.Hour
	// replayLook is how often a task that is spared for its replay is judged again.
	replayLook = time.Minute
)

// healthyServices remembers when the node last began to watch a healthy task of each service.
type healthyServices struct {
	mu   sync.Mutex
	seen map[string]time.Time // by the service's ID
}

func (h *healthyServices) note(service string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.seen, func(_ string, at time.Time) bool { return time.Since(at) > maxReplay })
	h.seen[service] = time.Now()
}

func (h *healthyServices) last(service string) time.Time {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.seen[service]
}

// mayReplay reports whether a container writes to a volume that was filled from a snapshot or an archive after its
// service was last healthy.
func (c *controller) mayReplay(ctx context.Context, found *container.InspectResponse) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	healthy := c.healthy.last(c.task.Task.ServiceID)
	for _, m := range found.Mounts {
		if m.Type != mount.TypeVolume || !m.RW {
			continue
		}
		v, err := c.engine.api.VolumeInspect(ctx, m.Name)
		if err != nil {
			return false, worker.Temporary(wrap("inspect volume "+m.Name, err))
		}
		created := createdAt(&v)
		if v.Labels[state.LabelFilled] != "" && created.After(healthy) && time.Since(created) < maxReplay {
			return true, nil
		}
	}
	return false, nil
}
