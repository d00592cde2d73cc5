package docker

import (
	"cmp"
	"context"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/internal/lib/ctxtime"
	"github.com/meshswarm/meshswarm/internal/lib/wakeup"
	"github.com/meshswarm/meshswarm/raft/state"
)

const reconnectDelay = time.Second

// Run follows the engine's events until ctx ends. Without it, controllers do not notice the end of containers. If the
// engine is away, Run waits for it.
func (e *Executor) Run(ctx context.Context) error {
	var reconciler sync.WaitGroup
	defer reconciler.Wait()
	reconciler.Go(func() { e.reconcile(ctx, reconcileEvery) })
	connected := true // so that the first failure is logged
	for ctx.Err() == nil {
		err := e.follow(ctx, func() {
			if !connected {
				e.log.Info("engine is back")
				e.renegotiate(ctx)
			}
			connected = true
		})
		e.setInfo(nil)
		e.kick("")
		if ctx.Err() != nil {
			return nil
		}
		if connected {
			e.log.Warn("engine is away, waiting for it", "err", err)
		}
		connected = false
		_ = ctxtime.Sleep(ctx, reconnectDelay)
	}
	return nil
}

// versioned returns the client for calls that depend on the engine's API version, and for those that take over their
// connection. Config.Client only knows the version of the engine that it met first.
func (e *Executor) versioned() *client.Client { return cmp.Or(e.renegotiated.Load(), e.api) }

// renegotiate gives versioned the API version of an engine that may have been upgraded.
func (e *Executor) renegotiate(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	ping, err := e.api.Ping(ctx)
	if err != nil {
		return // it is away again
	}
	dial := e.api.Dialer()
	c, err := client.NewClientWithOpts(client.WithVersionFromEnv(), client.WithAPIVersionNegotiation(),
		client.WithDialContext(func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) }))
	if err != nil {
		return
	}
	c.NegotiateAPIVersionPing(ping)
	if c.ClientVersion() != e.versioned().ClientVersion() {
		e.renegotiated.Store(c)
	}
}

// follow reads one stream of events to its end.
func (e *Executor) follow(ctx context.Context, connected func()) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	_, err := e.engine(ctx)
	if ctx.Err() == nil {
		e.cfg.Answered(err)
	}
	if err != nil {
		return err
	}
	// Of all containers: those that a user connects to a network have no labels of this node.
	f := filters.NewArgs(filters.Arg("type", string(events.ContainerEventType)))
	// The last two are Podman's names.
	for action := range strings.FieldsSeq("die health_status oom destroy start unpause update died remove") {
		f.Add("event", action)
	}
	// The engine answers before it subscribes. Asking for the last two seconds, too, closes that gap.
	since := strconv.FormatInt(time.Now().Add(-2*time.Second).Unix(), 10)
	messages, errs := e.api.Events(ctx, events.ListOptions{Since: since, Filters: f})
	connected()
	e.kick("")
	for {
		select {
		case m := <-messages:
			e.kick(cmp.Or(m.Actor.Attributes[state.LabelTask], m.Actor.ID))
		case err := <-errs:
			// The client's goroutine ends with this error, and sends no more.
			return wrap("follow the engine's events", err)
		}
	}
}

// watch returns a channel that gets a value when the task's containers may have changed. For a container that belongs
// to no task, taskID is the container's ID.
func (e *Executor) watch(taskID string) (ch <-chan struct{}, stop func()) {
	c := make(chan struct{}, 1)
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.watchers[taskID] == nil {
		e.watchers[taskID] = map[chan struct{}]struct{}{}
	}
	e.watchers[taskID][c] = struct{}{}
	return c, func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		delete(e.watchers[taskID], c)
		if len(e.watchers[taskID]) == 0 {
			delete(e.watchers, taskID)
		}
	}
}

// kick wakes up the watchers of a task, or all with "".
func (e *Executor) kick(taskID string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for id, watchers := range e.watchers {
		if taskID != "" && id != taskID {
			continue
		}
		for c := range watchers {
			wakeup.Send(c)
		}
	}
}
