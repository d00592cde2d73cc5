package control

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/backend"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/internal/dockertime"
	"github.com/meshswarm/meshswarm/state"
)

// maxLogStreams limits the tasks of one log request.
const maxLogStreams = 1000

// ServiceLogs implements swarm.Backend. The lines of all tasks are ordered by time, and Tail counts them together. With
// Follow, new lines of a service are sent as they are written, until it is removed or has finished. A service's log
// leaves out its one-off commands.
func (b *Backend) ServiceLogs(
	ctx context.Context, sel *backend.LogSelector, o *container.LogsOptions,
) (<-chan *backend.LogMessage, error) {
	c, v, err := b.View()
	if err != nil {
		return nil, err
	}
	opts, err := logOptions(o, b.Now())
	if err != nil {
		return nil, err
	}
	forViewer, _ := ctx.Value(bareKey{}).(bool)
	opts.Details = opts.Details && !forViewer
	until, _ := ctx.Value(untilKey{}).(string)
	end, err := logTime("until", until, b.Now())
	if err != nil {
		return nil, err
	}
	services, tasks, err := resolveSelector(v, sel)
	if err != nil {
		return nil, fmt.Errorf("error making log selector: %w", err)
	}
	for _, id := range tasks {
		if err := CheckViewer(v.Task(id)); err != nil && forViewer {
			return nil, err
		}
	}
	s := &logStream{
		cluster: c, opts: opts, services: services, tasks: tasks, until: end,
		out: make(chan *backend.LogMessage, 16), seen: map[string]bool{}, downNodes: map[string]bool{},
	}
	go s.run(ctx)
	return s.out, nil
}

// logOptions converts the client's options to those for the engines of the tasks.
func logOptions(o *container.LogsOptions, now time.Time) (container.LogsOptions, error) {
	out := container.LogsOptions{
		ShowStdout: o.ShowStdout,
		ShowStderr: o.ShowStderr,
		Timestamps: true,
		Follow:     o.Follow,
		Tail:       "all",
		Details:    o.Details,
	}
	if o.Tail != "" && o.Tail != "all" {
		n, err := strconv.Atoi(o.Tail)
		if err != nil {
			return out, apierr.Invalid(`tail value must be a positive integer or "all"`)
		}
		if n < 0 {
			return out, apierr.Invalid("negative tail values not supported")
		}
		out.Tail = o.Tail
	}
	since, err := logTime("since", o.Since, now)
	if err == nil && !since.IsZero() {
		out.Since = engineTime(since)
	}
	return out, err
}

// engineTime formats a time for an engine's log route.
func engineTime(at time.Time) string { return fmt.Sprintf("%d.%09d", at.Unix(), at.Nanosecond()) }

// logTime parses a time as the Docker Engine API accepts it; no text is the zero time.
func logTime(name, text string, now time.Time) (time.Time, error) {
	at, err := dockertime.Parse(text, now)
	if err != nil {
		return time.Time{}, apierr.Invalid("could not parse %s timestamp: %w", name, err)
	}
	return at, nil
}

// BareLogs is a query parameter that the server adds to a viewer's log request. It leaves out the labels and variables
// that log drivers add to lines, and refuses the log of a one-off command.
const BareLogs = "bare"

type (
	untilKey struct{}
	bareKey  struct{}
)

// withUntil supports the parameter until for the logs of services and tasks, too. Docker's router ignores it there.
// It passes on BareLogs in the same way.
func withUntil(next httputils.APIFunc) httputils.APIFunc {
	return func(ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
		ctx = context.WithValue(ctx, bareKey{}, r.URL.Query().Has(BareLogs))
		return next(context.WithValue(ctx, untilKey{}, r.URL.Query().Get("until")), w, r, vars)
	}
}

func resolveSelector(v state.View, sel *backend.LogSelector) (services, tasks []string, err error) {
	for _, term := range sel.Services {
		s, err := FindService(v, term)
		if err != nil {
			return nil, nil, err
		}
		services = append(services, s.ID)
	}
	for _, term := range sel.Tasks {
		t, err := FindTask(v, term)
		if err != nil {
			return nil, nil, err
		}
		tasks = append(tasks, t.ID)
	}
	return services, tasks, nil
}

// logStream is one request to Docker's log route. It reads from the tasks' engines, not from the kept logs, because
// only the engines have the details of log drivers and the output of one-off commands. Package logs parses, merges,
// tails and resumes the lines, as it does for a search. run owns all goroutines, which have ended when out is closed.
type logStream struct {
	cluster         Cluster
	opts            container.LogsOptions
	services, tasks []string
	until           time.Time // zero: no end
	out             chan *backend.LogMessage
	readers         sync.WaitGroup
	seen            map[string]bool // tasks; only run uses it
	downNodes       map[string]bool // nodes that were reported as down; only run uses it

	mu       sync.Mutex
	problems []string
}

func (s *logStream) run(ctx context.Context) {
	defer close(s.out)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if s.opts.Follow && !s.until.IsZero() {
		if time.Until(s.until) > 0 {
			ctx, cancel = context.WithDeadline(ctx, s.until)
			defer cancel()
		} else {
			s.opts.Follow = false
		}
	}
	if s.opts.Follow {
		s.follow(ctx)
		cancel()
	} else {
		s.merge(ctx, s.find(ctx, s.cluster.Store().View()))
	}
	s.readers.Wait()
	// Docker's client stops at the first error, so it comes last.
	if len(s.problems) > 0 {
		slices.Sort(s.problems)
		_ = s.send(ctx, &backend.LogMessage{
			Err: fmt.Errorf("warning: incomplete log stream. some logs could not be retrieved for the following "+
				"reasons: %s", strings.Join(s.problems, ", ")),
		})
	}
}

// follow sends the existing lines, and then new ones until ctx ends or there can be no more: the requested tasks have
// ended, or the services have finished.
func (s *logStream) follow(ctx context.Context) {
	if len(s.services) == 0 {
		s.startReaders(ctx, s.find(ctx, s.cluster.Store().View()))
		s.readers.Wait()
		return
	}
	for first := true; ctx.Err() == nil; first = false {
		err := s.watch(ctx, first)
		if err == nil {
			s.readers.Wait()
			return
		}
		if !errors.Is(err, state.ErrLagged) {
			return
		}
	}
}

// startReaders sends what tasks have written, in order, and starts a reader for the new lines of each.
func (s *logStream) startReaders(ctx context.Context, logs []*taskLog) {
	if s.opts.Tail != "0" {
		s.merge(ctx, logs)
	}
	for _, l := range logs {
		if !l.failed {
			s.readers.Go(func() { s.read(ctx, l) })
		}
	}
}

// watch starts readers for new tasks until the services have finished, or the store's watch fails. What the tasks have
// written before the first watch is sent in order.
func (s *logStream) watch(ctx context.Context, first bool) error {
	v, w := s.cluster.Store().ViewAndWatch()
	defer w.Close()
	present := s.find(ctx, v)
	if first {
		s.startReaders(ctx, present)
	} else {
		s.addReaders(ctx, present)
	}
	for !s.servicesFinished(v) {
		commits, err := w.Next(ctx)
		if err != nil {
			return err
		}
		for _, commit := range commits {
			for _, ch := range commit.Changes {
				if t, ok := ch.New.(*state.Task); ok && slices.Contains(s.services, t.ServiceID) {
					s.addReaders(ctx, s.findTask(ctx, nil, s.cluster.Store().View(), t))
				}
			}
			v = commit.View
		}
	}
	return nil
}

// addReaders starts readers for tasks that have started in the meantime. All of their lines are new.
func (s *logStream) addReaders(ctx context.Context, logs []*taskLog) {
	for _, l := range logs {
		l.opts.Tail = "all"
		s.readers.Go(func() { s.read(ctx, l) })
	}
}

// servicesFinished reports whether the services can have no more lines.
func (s *logStream) servicesFinished(v state.View) bool {
	return !slices.ContainsFunc(s.services, func(id string) bool {
		if service := v.Service(id); service != nil {
			return !finished(v, service)
		}
		return len(v.TasksByService(id)) > 0
	})
}

// find returns the logs of tasks that it has not returned before.
func (s *logStream) find(ctx context.Context, v state.View) (logs []*taskLog) {
	for _, id := range s.services {
		for _, t := range v.TasksByService(id) {
			logs = s.findTask(ctx, logs, v, t)
		}
	}
	for _, id := range s.tasks {
		if t := v.Task(id); t != nil {
			logs = s.findTask(ctx, logs, v, t)
		}
	}
	return logs
}

// hasLog reports whether a task has, or had, a container that was started.
func hasLog(t *state.Task) bool {
	if t.NodeID == "" {
		return false
	}
	switch t.Status.State {
	case swarm.TaskStateStarting, swarm.TaskStateRunning:
		return true
	}
	return state.Terminal(t.Status.State) && t.Status.ContainerStatus != nil &&
		t.Status.ContainerStatus.ContainerID != ""
}

// findTask appends a task's log to logs, unless it was seen before or cannot be read. A one-off command's log is
// included only if its task was requested explicitly.
func (s *logStream) findTask(ctx context.Context, logs []*taskLog, v state.View, t *state.Task) []*taskLog {
	private := t.OneOff && !slices.Contains(s.tasks, t.ID)
	if s.seen[t.ID] || !hasLog(t) || private {
		return logs
	}
	s.seen[t.ID] = true
	if len(s.seen) > maxLogStreams {
		if len(s.seen) == maxLogStreams+1 {
			s.reportProblem(ctx, t, fmt.Sprintf("more than %d tasks", maxLogStreams))
		}
		return logs
	}
	node := v.Node(t.NodeID)
	name := t.NodeID
	if node != nil {
		name = node.Name()
		if node.Status.State == swarm.NodeStateDown {
			if !s.downNodes[node.ID] {
				s.downNodes[node.ID] = true
				s.reportProblem(ctx, t, fmt.Sprintf("node %s is not available", name))
			}
			return logs
		}
	}
	l := &taskLog{task: t, node: name, opts: s.opts}
	l.opts.Details = s.opts.Details && hasDetails(v, t)
	return append(logs, l)
}

// logAttrs are what Docker's client needs to name the origin of a line. Docker's writer sorts them in place, so each
// message needs its own.
func logAttrs(t *state.Task) []backend.LogAttr {
	return []backend.LogAttr{
		{Key: "com.docker.swarm.node.id", Value: t.NodeID},
		{Key: "com.docker.swarm.service.id", Value: t.ServiceID},
		{Key: "com.docker.swarm.task.id", Value: t.ID},
	}
}

func (s *logStream) send(ctx context.Context, m *backend.LogMessage) error {
	select {
	case s.out <- m:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// reportProblem reports that logs are missing. In a stream with Follow it is a line of that task, and the stream
// continues.
func (s *logStream) reportProblem(ctx context.Context, t *state.Task, what string) {
	if !s.opts.Follow {
		s.mu.Lock()
		s.problems = append(s.problems, what)
		s.mu.Unlock()
		return
	}
	m := &backend.LogMessage{
		Source:    "stderr",
		Timestamp: time.Now(),
		Attrs:     logAttrs(t),
		Line:      []byte("no log: " + what + "\n"),
	}
	if !s.opts.ShowStderr {
		m.Source = "stdout"
	}
	_ = s.send(ctx, m) // the client has left
}
