package tasklog

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/agent/logs/logstore"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// A running task's log is copied whenever it should have grown by copyAfter, or by an eighth of one of the engine's
	// files, but within these intervals.
	copyAfter   = 512 << 10
	minInterval = time.Second
	maxInterval = 30 * time.Second
	// rest makes the next copy wait at least this many times as long as the last one took. That limits what a task that
	// floods its log can cost its node, and thereby itself.
	rest = 12

	// relistEvery is how often the containers are listed although no task has a new status. A list is expensive,
	// because each stopped or sleeping service leaves containers.
	relistEvery = 5 * time.Minute

	listTime = 10 * time.Second
	// copyTime limits one copy. What it has read by then is kept.
	copyTime = 2 * time.Minute
	// maxRemovals limits the copies for removals that run at once.
	maxRemovals = 4
)

// Engine is the part of Docker's client that a Collector uses.
type Engine interface {
	ServerVersion(context.Context) (types.Version, error)
	ContainerList(context.Context, container.ListOptions) ([]container.Summary, error)
	ContainerInspect(ctx context.Context, id string) (container.InspectResponse, error)
	ContainerLogs(ctx context.Context, id string, o container.LogsOptions) (io.ReadCloser, error)
}

// Config is what a Collector needs. Only Logger is optional.
type Config struct {
	Engine          Engine
	Store           *logstore.Store
	SwarmID, NodeID string
	// Tasks returns the node's assignments, and Statuses what it knows of their states.
	Tasks    func() map[string]state.AssignedTask
	Statuses func() map[string]swarm.TaskStatus
	Logger   *slog.Logger
}

// Collector keeps and searches the logs of a node's tasks.
type Collector struct {
	cfg      Config
	changed  chan struct{}
	removals chan struct{}
	// podman is nil until the engine has said what it is.
	podman atomic.Pointer[bool]

	mu   sync.Mutex
	logs map[string]*taskLog // by container
}

// New returns a Collector.
func New(cfg Config) *Collector {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)).With("component", "logs")
	return &Collector{
		cfg: cfg, changed: make(chan struct{}, 1), removals: make(chan struct{}, maxRemovals),
		logs: map[string]*taskLog{},
	}
}

// Changed says that a task has a new status. It does not block.
func (c *Collector) Changed(st swarm.TaskStatus) {
	if state.Rank(st.State) >= state.Rank(swarm.TaskStateStarting) {
		wakeup.Send(c.changed)
	}
}

// Run copies logs until ctx ends.
func (c *Collector) Run(ctx context.Context) error {
	var all []listed
	var relistAt time.Time
	for changed := true; ctxtime.Sleep(ctx, minInterval) == nil; {
		if changed || !time.Now().Before(relistAt) {
			all = c.refresh(ctx)
			relistAt = time.Now().Add(c.untilRelist(all))
		}

		next := c.copyDue(ctx, all, relistAt)
		select {
		case <-ctx.Done():
		case <-c.changed:
			changed = true
		case <-time.After(time.Until(next) - minInterval):
			changed = false
		}
	}
	return nil
}

// untilRelist returns how long a list stays good unless a task gets a new status.
func (c *Collector) untilRelist(all []listed) time.Duration {
	if len(all) == 0 { // the engine may be away
		return maxInterval
	}

	runs := map[string]bool{}
	for _, t := range all {
		if !t.ended {
			runs[t.Source.Task] = true
		}
	}
	for id, st := range c.cfg.Statuses() {
		// A task with a health check gets no new status when its container starts.
		shouldRun := st.State == swarm.TaskStateStarting || st.State == swarm.TaskStateRunning
		if shouldRun && !runs[id] {
			return maxInterval
		}
	}
	return relistEvery
}

// refresh lists the containers, and forgets those that are gone. It returns none while the engine is away.
func (c *Collector) refresh(ctx context.Context) []listed {
	c.mu.Lock()
	gone := maps.Clone(c.logs)
	c.mu.Unlock()
	if len(gone) == 0 && len(c.cfg.Tasks()) == 0 {
		return nil
	}
	all, err := c.list(ctx)
	if err != nil {
		return nil // the node reports its engine
	}
	for _, t := range all {
		delete(gone, t.id)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for id := range gone {
		delete(c.logs, id)
		c.cfg.Store.Release(id)
	}
	return all
}

// copyDue copies the logs that are due. It returns when the next copy is due, but no later than next.
func (c *Collector) copyDue(ctx context.Context, all []listed, next time.Time) time.Time {
	statuses := c.cfg.Statuses()
	for _, t := range all {
		if !c.cfg.Store.Keeps() || ctx.Err() != nil {
			continue
		}
		if !t.copying.TryLock() {
			if again := time.Now().Add(maxInterval); again.Before(next) {
				next = again
			}
			continue
		}

		if t.isDue() {
			c.logFailure(ctx, t, c.copy(ctx, t))
		}
		c.protectIfFirstCrash(t.taskLog, statuses)
		if !t.isComplete() && t.due.Before(next) {
			next = t.due
		}
		t.copying.Unlock()
	}
	return next
}

func (t listed) isComplete() bool { return t.removed || (t.ended && t.copied.Load() >= 0) }

// isDue reports whether to copy a log now. A container that has just ended does not wait for its due time.
func (t listed) isDue() bool {
	return !t.isComplete() && (t.ended != t.triedEnded || !time.Now().Before(t.due))
}

// copy appends what is new in a log to its series, and decides when to do that again. The caller holds t.copying.
func (c *Collector) copy(ctx context.Context, t listed) error {
	ctx, cancel := context.WithTimeout(ctx, copyTime)
	defer cancel()
	began := time.Now()
	t.due, t.triedEnded = began.Add(maxInterval), t.ended
	t.copied.Store(-1)
	r, err := c.read(ctx, t, request{from: c.cfg.Store.Position(t.id), expected: t.lines + t.lines/4})
	if err != nil {
		return err
	}
	defer r.close()
	lines, size := 0, int64(0)
	err = c.cfg.Store.Append(t.id, t.Source, logs.ReaderFunc(func() (logs.Line, error) {
		l, err := r.Next()
		if err == nil {
			lines, size = lines+1, size+int64(len(l.Text))+entryCost
		}
		return l, err
	}))
	if err != nil {
		return err
	}
	if t.ended {
		t.copied.Store(int64(r.position.Lines))
	}
	pause := max(interval(size, began.Sub(t.last), t.format.Load().size), rest*time.Since(began))
	t.last, t.due, t.lines = began, time.Now().Add(pause), lines
	return nil
}

// entryCost is about what engines add to each line in their files.
const entryCost = 70

// interval returns the time until the next copy of a log that has grown by grown bytes during the interval in. The
// interval at most doubles, because a task that has just started or written may soon write much more.
func interval(grown int64, in time.Duration, fileSize int64) time.Duration {
	wanted := int64(copyAfter)
	if fileSize > 0 {
		wanted = min(wanted, fileSize/8)
	}
	factor := min(2, float64(wanted)/float64(max(grown, 1)))
	return min(max(time.Duration(float64(in)*factor), minInterval), maxInterval)
}

// logFailure logs a failure, unless the node already reports it for its engine or its Store.
func (c *Collector) logFailure(ctx context.Context, t listed, err error) {
	harmless := err == nil || errors.Is(err, errUnreadable) || cerrdefs.IsNotFound(err)
	if harmless || ctx.Err() != nil {
		return
	}
	if t.warned || c.cfg.Store.Failure() != nil {
		return
	}
	t.warned = true
	c.cfg.Logger.Warn("read a task's log", "task", t.Source.Task, "service", t.Source.Service, "err", err)
}

// protectIfFirstCrash protects the end of a fully copied log from being displaced, if its task failed and did not
// itself follow a crash. The first crash of a loop usually shows the cause. The caller holds t.copying.
func (c *Collector) protectIfFirstCrash(t *taskLog, statuses map[string]swarm.TaskStatus) {
	crashedFirst := statuses[t.Source.Task].State == swarm.TaskStateFailed && !t.Repeats
	if !crashedFirst || t.protected || t.copied.Load() < 0 {
		return
	}
	t.protected = true
	if err := c.cfg.Store.Protect(t.id); err != nil {
		c.cfg.Logger.Warn("protect the log of a first crash", "task", t.Source.Task, "err", err)
	}
}

// BeforeRemoval copies the rest of a container's log. After an error the container should stay until the next attempt.
// A log that cannot be read or kept is no error, because removing its container may be what frees the disk.
func (c *Collector) BeforeRemoval(ctx context.Context, summary container.Summary) error {
	t, ok := c.logOf(summary)
	if !ok || !c.cfg.Store.Keeps() {
		return nil
	}
	select {
	case c.removals <- struct{}{}:
		defer func() { <-c.removals }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	t.copying.Lock()
	defer t.copying.Unlock()
	if !t.isComplete() {
		err := c.copyAll(ctx, t)
		interrupted := ctx.Err() != nil || client.IsErrConnectionFailed(err) || errors.Is(err, logstore.ErrClosed)
		if err != nil && interrupted {
			return err
		}
		c.logFailure(ctx, t, err)
	}
	c.protectIfFirstCrash(t.taskLog, c.cfg.Statuses())
	t.removed = t.ended // one that runs writes more if its removal fails
	return nil
}

// copyAll repeats a copy that has run out of time, for as long as that gets further in the log of an ended container.
func (c *Collector) copyAll(ctx context.Context, t listed) error {
	for {
		before := c.cfg.Store.Position(t.id)
		err := c.copy(ctx, t)
		gotFurther := c.cfg.Store.Position(t.id).Lines > before.Lines
		if !t.ended || !gotFurther || !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
	}
}
