package control

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"sync"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/backend"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

// A followed log that breaks off is asked for again, because its node may be restarting or changing its program.
const (
	logRetry    = 500 * time.Millisecond
	logPatience = 30 * time.Second
)

// taskLog is the log of one task, and how far it was read.
type taskLog struct {
	task     *state.Task
	node     string // the node's name
	opts     container.LogsOptions
	position logs.Position
	failed   bool // the client was told why
}

// resume makes the next read continue at the position.
func (l *taskLog) resume() {
	l.opts.Tail = "all"
	if at := l.position.Time; !at.IsZero() {
		l.opts.Since = engineTime(at)
	}
}

// message returns a record of the log as Docker's router takes it.
func (l *taskLog) message(record logs.Line) *backend.LogMessage {
	m := &backend.LogMessage{Source: "stdout", Timestamp: record.Time, Attrs: logAttrs(l.task)}
	if record.Stream == logs.Stderr {
		m.Source = "stderr"
	}
	m.Line = append(make([]byte, 0, len(record.Text)+1), record.Text...)
	if !record.Partial {
		m.Line = append(m.Line, '\n')
	}
	if l.opts.Details {
		var details []backend.LogAttr
		details, m.Line = cutDetails(m.Line)
		m.Attrs = append(m.Attrs, details...)
	}
	return m
}

// logReader returns the records of a task's log after its position, and advances that. It is a logs.Reader that does
// not fail, so that a merge goes on without it: its lines end, and err says why.
type logReader struct {
	log    *taskLog
	source logs.Source
	until  time.Time
	// records is nil if the node has not begun to send the log.
	records logs.Reader
	skip    func(logs.Line) bool
	close   func()
	err     error
}

// open asks a task's node for its log. The caller closes the reader.
func (s *logStream) open(ctx context.Context, l *taskLog, o container.LogsOptions) *logReader {
	t := l.task
	r := &logReader{log: l, source: logs.Source{Task: t.ID}, until: s.until, close: func() {}}
	body, tty, err := s.cluster.Logs(ctx, t.NodeID, t.ID, o)
	if cerrdefs.IsNotFound(err) && state.Terminal(t.Status.State) {
		return r
	}
	if err != nil {
		r.err = err
		return r
	}
	r.records, r.skip = logs.Records(body, tty), l.position.Skipper()
	unblock := context.AfterFunc(ctx, func() { body.Close() })
	r.close = sync.OnceFunc(func() {
		unblock()
		body.Close()
	})
	return r
}

// Next implements logs.Reader.
func (r *logReader) Next() (logs.Line, error) {
	for r.records != nil {
		record, err := r.records.Next()
		if err != nil && err != io.EOF {
			r.err = err
		}
		isTooLate := !r.until.IsZero() && record.Time.After(r.until)
		if err != nil || isTooLate {
			break
		}
		if r.skip(record) {
			continue
		}
		record.Source = &r.source
		counted := record // Advance may raise the time, and the client gets the engine's
		r.log.position.Advance(&counted)
		return record, nil
	}
	r.close()
	return logs.Line{}, io.EOF
}

// merge sends what tasks have written so far, ordered by time. Of two lines with the same time, the one of the older
// task comes first.
func (s *logStream) merge(ctx context.Context, all []*taskLog) {
	slices.SortFunc(all, func(a, b *taskLog) int {
		return cmp.Or(a.task.CreatedAt.Compare(b.task.CreatedAt), cmp.Compare(a.task.ID, b.task.ID))
	})
	readers := make([]*logReader, len(all))
	var opening sync.WaitGroup
	for i, l := range all {
		existing := l.opts
		existing.Follow = false
		opening.Go(func() { readers[i] = s.open(ctx, l, existing) })
	}
	opening.Wait()
	var parts []logs.Part
	byTask := map[string]*taskLog{}
	for _, r := range readers {
		parts = append(parts, logs.Part{Lines: r})
		byTask[r.source.Task] = r.log
	}
	var tail *int
	if n, err := strconv.Atoi(s.opts.Tail); err == nil {
		tail = &n
	}
	_ = logs.Each(logs.Last(logs.Merge(parts), tail), func(record logs.Line) error { // fails only when ctx has ended
		return s.send(ctx, byTask[record.Source.Task].message(record))
	})
	for _, r := range readers {
		r.close()
		s.reportFailure(ctx, r.log, r.err)
		r.log.resume()
	}
}

// read sends the new lines of one task's log. After a break it goes on with the next line.
func (s *logStream) read(ctx context.Context, l *taskLog) {
	began := time.Now()
	var broke time.Time // the first break since the log last worked; zero if it never has
	for {
		before, asked := l.position, time.Now()
		r := s.open(ctx, l, l.opts)
		_ = logs.Each(r, func(record logs.Line) error { return s.send(ctx, l.message(record)) }) // as in merge
		r.close()
		worked := broke.IsZero() || l.position.Lines > before.Lines || time.Since(asked) > logPatience
		if r.records != nil && worked {
			broke = time.Now()
		}
		again := r.err != nil && time.Since(broke) <= logPatience
		if r.err == nil && l.task.Status.State == swarm.TaskStateStarting {
			// Its container may not have run yet. An engine ends the log of such a container at once.
			l.task = s.cluster.Store().View().Task(l.task.ID)
			again = l.task != nil
		}
		if !again || ctxtime.Sleep(ctx, logRetry) != nil {
			s.reportFailure(ctx, l, r.err)
			return
		}
		if l.position.Time.IsZero() && l.opts.Tail == "0" {
			l.position = logs.Position{Time: began} // the client wants no older lines
		}
		l.resume()
	}
}

// reportFailure tells the client why a task's log is not complete, if err says so.
func (s *logStream) reportFailure(ctx context.Context, l *taskLog, err error) {
	if err != nil && ctx.Err() == nil {
		l.failed = true
		s.reportProblem(ctx, l.task, fmt.Sprintf("task %s on node %s: %v", l.task.ID, l.node, err))
	}
}
