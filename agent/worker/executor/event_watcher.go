package executor

import (
	"cmp"
	"context"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/filters"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/state"
)

const reconnectDelay = time.Second

// eventWatcher follows the engine's events, and tells controllers when to look at their containers again.
type eventWatcher struct {
	engine     *engineClient
	containers *containers
	log        *slog.Logger
	answered   func(error) // Config.Answered
	// volumesChanged is called when a named volume was created or removed, by whomever.
	volumesChanged func()
	mounters       *mounterCache

	mu       sync.Mutex
	watchers map[string]map[chan struct{}]struct{} // by task ID
}

// run implements Executor.Run.
func (w *eventWatcher) run(ctx context.Context) error {
	var reconciler sync.WaitGroup
	defer reconciler.Wait()
	reconciler.Go(func() { w.reconcile(ctx, reconcileEvery) })
	connected := true // so that the first failure is logged
	for ctx.Err() == nil {
		err := w.follow(ctx, func() {
			if !connected {
				w.log.Info("engine is back")
				w.engine.renegotiate(ctx)
			}
			connected = true
		})
		w.engine.setInfo(nil)
		w.kick("")
		if ctx.Err() != nil {
			return nil
		}
		if connected {
			w.log.Warn("engine is away, waiting for it", "err", err)
		}
		connected = false
		_ = ctxtime.Sleep(ctx, reconnectDelay)
	}
	return nil
}

// follow reads one stream of events to its end.
func (w *eventWatcher) follow(ctx context.Context, connected func()) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	_, err := w.engine.info(ctx)
	if ctx.Err() == nil {
		w.answered(err)
	}
	if err != nil {
		return err
	}
	// Follow all containers, because those that a user connects to a network have no labels of this node.
	f := filters.NewArgs(filters.Arg("type", string(events.ContainerEventType)))
	f.Add("type", string(events.VolumeEventType))
	// The last two are Podman's names.
	for action := range strings.FieldsSeq("create die health_status oom destroy start unpause update died remove") {
		f.Add("event", action)
	}
	// The engine answers before it subscribes. Asking for the last two seconds, too, closes that gap.
	since := strconv.FormatInt(time.Now().Add(-2*time.Second).Unix(), 10)
	messages, errs := w.engine.api.Events(ctx, events.ListOptions{Since: since, Filters: f})
	defer w.mounters.follow()()
	connected()
	w.kick("")
	for {
		select {
		case m := <-messages:
			w.handle(m)
		case err := <-errs:
			// The client's goroutine ends with this error, and sends no more.
			return wrap("follow the engine's events", err)
		}
	}
}

func (w *eventWatcher) handle(m events.Message) {
	w.mounters.forget()

	isVolume := m.Type == events.VolumeEventType
	switch {
	case isVolume && !randomName.MatchString(m.Actor.ID):
		w.volumesChanged()
	case !isVolume && m.Action != events.ActionCreate:
		w.kick(cmp.Or(m.Actor.Attributes[state.LabelTask], m.Actor.ID))
	}
}

// watch returns a channel that gets a value when the task's containers may have changed. For a container that belongs
// to no task, taskID is the container's ID.
func (w *eventWatcher) watch(taskID string) (ch <-chan struct{}, stop func()) {
	c := make(chan struct{}, 1)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.watchers[taskID] == nil {
		w.watchers[taskID] = map[chan struct{}]struct{}{}
	}
	w.watchers[taskID][c] = struct{}{}
	return c, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.watchers[taskID], c)
		if len(w.watchers[taskID]) == 0 {
			delete(w.watchers, taskID)
		}
	}
}

// kick wakes up the watchers of a task, or all with "".
func (w *eventWatcher) kick(taskID string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for id, watchers := range w.watchers {
		if taskID != "" && id != taskID {
			continue
		}
		for c := range watchers {
			wakeup.Send(c)
		}
	}
}

// reconcileEvery is the longest time for which a lost event leaves a task in the wrong state.
const reconcileEvery = 15 * time.Second

// reconcile wakes up the controllers regularly, until ctx ends, because an engine may lose events. To save an inspect
// for each task, it lists the containers once, and skips the tasks that are well now and were in the previous round.
func (w *eventWatcher) reconcile(ctx context.Context, every time.Duration) {
	var before map[string]bool
	for ctxtime.Sleep(ctx, every) == nil {
		w.mu.Lock()
		idle := len(w.watchers) == 0
		w.mu.Unlock()
		if idle {
			continue
		}
		list, _ := w.containers.running(ctx) // without it, each controller asks for itself
		now := wellTasks(list)
		w.mu.Lock()
		for id, watchers := range w.watchers {
			for c := range watchers {
				if !now[id] || !before[id] {
					wakeup.Send(c)
				}
			}
		}
		w.mu.Unlock()
		before = now
	}
}

// wellTasks returns the tasks whose container and sandbox both run, and are neither unhealthy nor still starting.
func wellTasks(list []container.Summary) map[string]bool {
	running, well := map[string]int{}, map[string]bool{}
	for _, c := range list {
		lacksHealth := strings.Contains(c.Status, container.Unhealthy) || strings.Contains(c.Status, container.Starting)
		if c.State == container.StateRunning && !lacksHealth {
			id := c.Labels[state.LabelTask]
			running[id]++
			well[id] = running[id] == 2
		}
	}
	return well
}
