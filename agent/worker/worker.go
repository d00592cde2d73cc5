package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/secrets/journal"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// Config is what a Worker needs.
type Config struct {
	Executor Executor
	// Report receives each change of a task's status: a higher state, or the same state with another message. It is
	// called from many goroutines, must not block, and must not call the Worker. Optional.
	Report func(taskID string, st swarm.TaskStatus)
	// Dir is the directory for the record of statuses. Optional: without it there is no record.
	Dir string
	// Sealer encrypts the record. Required with Dir.
	Sealer Sealer
	// Retry is the pause after a temporary error, 1 s when zero.
	Retry time.Duration
	// Starts is how many tasks may be created or started at the same time. When zero, it depends on the processors.
	Starts int
	// Drain is called before the stop signal, for a running task with networks that was ordered to stop. It gets the
	// task as it was when the order came, and returns when no node sends the task new flows and its old ones are over.
	// ctx ends after the task's grace period, or a second after the whole node was ordered to stop. Its error is
	// logged; the task stops either way. Optional: without it, tasks stop at once.
	Drain func(ctx context.Context, t state.AssignedTask) error
	// StopsElsewhere reports whether a task of one of the named services is stopping on another node. Optional.
	StopsElsewhere func(services []string) bool
	// Permit is called before a task is started. An ErrTemporary makes the task wait, and any other error rejects it.
	// Optional.
	Permit func(ctx context.Context, t state.AssignedTask) error
	// Listeners returns where a task with networks listens for TCP. Optional: without it, a task's state.Readiness
	// has no effect.
	Listeners func(ctx context.Context, taskID string) ([]netip.AddrPort, error)
	// Probe sends a task the request for a site, on the site's Port, and returns a state.ProbeResult's Failure. It has
	// its own timeout, and is called concurrently. Optional: without it, tasks only have to listen.
	Probe func(ctx context.Context, t state.AssignedTask, site sitespec.Site) (failure string)
	// PostgresIsStarting reports whether the PostgreSQL server on a task's port says that it accepts no clients yet. It
	// has its own timeout. Optional.
	PostgresIsStarting func(ctx context.Context, t state.AssignedTask, port uint16) bool
	// HasHealthCheck reports whether the container of a task runs, and has a health check. That replaces its
	// probes, and makes it a server. Optional.
	HasHealthCheck func(ctx context.Context, taskID string) (bool, error)
	// HasVolumes reports whether the container of a prepared task can write to a volume with data. Optional.
	HasVolumes func(ctx context.Context, taskID string) (bool, error)
	// Sever cuts a task off from its networks if the node has given up its engine, and reports whether it has. A task
	// that was ordered to stop then counts as stopped, if its container can do no more harm. The container may still
	// run: it is stopped when the engine is back. Optional: without it, the engine is never given up.
	Sever func(taskID string) bool
	// Leaderless is optional: without it, a task that has ended never starts again.
	Leaderless *Leaderless

	Logger   *slog.Logger
	Registry prometheus.Registerer
}

// Sealer encrypts files.
type Sealer interface {
	Seal(ad, plain []byte) []byte
	Open(ad, sealed []byte) ([]byte, error)
}

// Worker runs the tasks assigned to a node.
type Worker struct {
	cfg         Config
	log         *slog.Logger
	transitions *prometheus.CounterVec
	wake        chan struct{} // capacity 1: the assignment, or the set of runners, changed
	save        chan struct{} // capacity 1: a status changed
	ended       chan struct{} // closed when Run has returned
	starts      *startQueue
	journal     *journal.Journal[map[string]swarm.TaskStatus]

	mu       sync.Mutex
	assigned map[string]state.AssignedTask // nil until the first Assign
	runners  map[string]*runner
	statuses map[string]swarm.TaskStatus
	changed  chan struct{} // closed and replaced when a status changes
	stopping bool
	signalBy time.Time // see KeepOrder
	contact  contact
}

// New checks the configuration.
func New(cfg Config) (*Worker, error) {
	if cfg.Executor == nil {
		return nil, errors.New("worker: no executor")
	}
	if cfg.Dir != "" && cfg.Sealer == nil {
		return nil, errors.New("worker: no sealer for the record")
	}
	if cfg.Retry <= 0 {
		cfg.Retry = time.Second
	}
	if cfg.Report == nil {
		cfg.Report = func(string, swarm.TaskStatus) {}
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	w := &Worker{
		cfg:      cfg,
		log:      cfg.Logger.With("component", "task"),
		wake:     make(chan struct{}, 1),
		save:     make(chan struct{}, 1),
		ended:    make(chan struct{}),
		starts:   newStartQueue(cfg.Starts),
		runners:  map[string]*runner{},
		statuses: map[string]swarm.TaskStatus{},
		changed:  make(chan struct{}),
		transitions: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "meshswarm_task_transitions_total", Help: "Task states reached on this node.",
		}, []string{"state"}),
	}
	if cfg.Leaderless == nil {
		w.contact = led
	}
	if cfg.Registry != nil {
		if err := cfg.Registry.Register(w.transitions); err != nil {
			return nil, fmt.Errorf("worker: register metrics: %w", err)
		}
	}
	return w, nil
}

// Assign replaces the set of tasks. It must be the node's complete and latest assignment, because after the first call
// the worker removes the leftovers of all other tasks. Assign may be called before Run, and does not block.
func (w *Worker) Assign(tasks map[string]state.AssignedTask) {
	w.mu.Lock()
	w.assigned = maps.Clone(tasks)
	if w.assigned == nil {
		w.assigned = map[string]state.AssignedTask{}
	}
	w.mu.Unlock()
	wakeup.Send(w.wake)
}

// ReportAll reports the status of each task again. A new session needs that: its leader may have been restored from a
// backup, and would assume that a task is running although it has ended since.
func (w *Worker) ReportAll() {
	w.mu.Lock()
	defer w.mu.Unlock() // so that no later status is overtaken
	w.meetLeaderLocked()
	for id := range w.runners {
		if st := w.statuses[id]; state.Rank(st.State) > state.Rank(swarm.TaskStateAssigned) {
			w.cfg.Report(id, st)
		}
	}
}

// Statuses returns the last status of each task.
func (w *Worker) Statuses() map[string]swarm.TaskStatus {
	w.mu.Lock()
	defer w.mu.Unlock()
	out := make(map[string]swarm.TaskStatus, len(w.runners))
	for id := range w.runners {
		if st, ok := w.statuses[id]; ok {
			out[id] = st
		}
	}
	return out
}

// Await waits until a task has reached a state or has ended, and returns its status. The task need not be assigned yet.
func (w *Worker) Await(ctx context.Context, taskID string, st swarm.TaskState) (swarm.TaskStatus, error) {
	for {
		w.mu.Lock()
		now, changed := w.statuses[taskID], w.changed
		w.mu.Unlock()
		if now.State != "" && state.Rank(now.State) >= state.Rank(st) {
			return now, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return now, context.Cause(ctx)
		}
	}
}

// Run runs the tasks until ctx ends. Their containers continue after that; the next Worker adopts them. Call it once.
func (w *Worker) Run(ctx context.Context) error {
	defer close(w.ended)
	statuses, err := w.loadRecord()
	if err != nil {
		// Without the record, tasks continue from the states that the managers know. That only repeats work.
		w.log.Warn("task record is not usable, starting without", "err", err)
	}
	w.mu.Lock()
	maps.Copy(w.statuses, statuses)
	w.mu.Unlock()

	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return w.saveChanges(ctx) })
	g.Go(func() error {
		cleaned := false
		for {
			select {
			case <-ctx.Done():
				return nil
			case <-w.wake:
			}
			if w.reconcile(ctx, g) && !cleaned {
				cleaned = true
				g.Go(func() error { return w.removeLeftovers(ctx) })
			}
		}
	})
	err = g.Wait()
	w.saveRecord()
	return err
}

// reconcile starts, updates and ends runners according to the assignment. It returns false while there is none.
func (w *Worker) reconcile(ctx context.Context, g *errgroup.Group) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.assigned == nil {
		return false
	}
	for id, t := range w.assigned {
		if r := w.runners[id]; r != nil {
			r.update(order{task: t, stop: w.stopping || r.late})
			continue
		}
		r := newRunner(w, t, w.statuses[id], w.stopping)
		w.runners[id] = r
		w.statuses[id] = state.PackReasons(r.status, r.reasons)
		g.Go(func() error {
			r.run(ctx)
			w.dropRunner(r)
			return nil
		})
	}
	for id, r := range w.runners {
		if _, ok := w.assigned[id]; !ok {
			r.update(order{task: r.task(), remove: true})
		}
	}
	return true
}

// dropRunner removes a runner that has ended, if its task was removed.
func (w *Worker) dropRunner(r *runner) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !r.removed {
		return // the worker is ending
	}
	delete(w.runners, r.id)
	delete(w.statuses, r.id)
	w.notify()
	wakeup.Send(w.wake) // the task may have been assigned again meanwhile
}

// publish records and reports a status.
func (w *Worker) publish(id string, st swarm.TaskStatus) {
	w.mu.Lock()
	w.statuses[id] = st
	w.notify()
	w.mu.Unlock()
	w.report(id, st)
}

// report passes on a status that is in w.statuses, or leaves that to the first ReportAll.
func (w *Worker) report(id string, st swarm.TaskStatus) {
	if w.currentContact() == led {
		w.cfg.Report(id, st)
	}
}

// notify wakes up the callers that wait for a status. mu is held.
func (w *Worker) notify() {
	close(w.changed)
	w.changed = make(chan struct{})
	wakeup.Send(w.save)
}

// removeLeftovers removes the containers and other resources of tasks that are not assigned. It retries until that has
// succeeded once.
func (w *Worker) removeLeftovers(ctx context.Context) error {
	for {
		ids, err := w.cfg.Executor.Leftovers(ctx)
		for _, id := range ids {
			w.mu.Lock()
			_, assigned := w.assigned[id]
			_, running := w.runners[id]
			w.mu.Unlock()
			if assigned || running {
				continue
			}
			w.log.Info("removing what is left of a task", "task", id)
			err = errors.Join(err, w.cfg.Executor.Remove(ctx, id))
		}
		if err == nil {
			break
		}
		w.log.Warn("removing leftovers", "err", err)
		if ctxtime.Sleep(ctx, w.cfg.Retry) != nil {
			return nil
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for id := range w.statuses {
		if w.runners[id] == nil {
			delete(w.statuses, id)
		}
	}
	return nil
}

// ErrEnded is the error of Stop when Run ends first, and nothing stops the tasks any more.
var ErrEnded = errors.New("the node ends before them")

// Stop stops all tasks, also those that are assigned later. It returns when none runs any more, or with an error when
// Run ends before that.
func (w *Worker) Stop(ctx context.Context) error {
	w.mu.Lock()
	w.stopping = true
	w.mu.Unlock()
	wakeup.Send(w.wake)
	for {
		w.mu.Lock()
		var left []string
		for id := range w.runners {
			if !terminal(w.statuses[id].State) {
				left = append(left, id)
			}
		}
		changed := w.changed
		w.mu.Unlock()
		if len(left) == 0 {
			return nil
		}
		var err error
		select {
		case <-changed:
			continue
		case <-w.ended:
			err = ErrEnded
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
		slices.Sort(left)
		return fmt.Errorf("stop tasks %s: %w", strings.Join(left, ", "), err)
	}
}
