package docker

import (
	"context"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/internal/lib/ctxtime"
	"github.com/meshswarm/meshswarm/internal/lib/wakeup"
	"github.com/meshswarm/meshswarm/raft/state"
)

// reconcileEvery is the longest time for which a lost event leaves a task in the wrong state.
const reconcileEvery = 15 * time.Second

// reconcile makes the controllers look at their containers regularly, until ctx ends, because an engine may lose
// events. One list spares that for tasks which are well, and were the time before.
func (e *Executor) reconcile(ctx context.Context, every time.Duration) {
	var before map[string]bool
	for ctxtime.Sleep(ctx, every) == nil {
		e.mu.Lock()
		idle := len(e.watchers) == 0
		e.mu.Unlock()
		if idle {
			continue
		}
		list, _ := e.list(ctx, "") // without it, each controller asks for itself
		now := wellTasks(list)
		e.mu.Lock()
		for id, watchers := range e.watchers {
			for c := range watchers {
				if !now[id] || !before[id] {
					wakeup.Send(c)
				}
			}
		}
		e.mu.Unlock()
		before = now
	}
}

// wellTasks returns the tasks whose container and sandbox both run, and have no health other than healthy.
func wellTasks(list []container.Summary) map[string]bool {
	running, well := map[string]int{}, map[string]bool{}
	for _, c := range list {
		if id := c.Labels[state.LabelTask]; c.State == container.StateRunning &&
			!strings.Contains(c.Status, container.Unhealthy) && !strings.Contains(c.Status, container.Starting) {
			running[id]++
			well[id] = running[id] == 2
		}
	}
	return well
}
