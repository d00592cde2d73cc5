package dispatch

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	// reportGap is the time between two batches that are not full, after reportBurst batches in a short time: statuses
	// that arrive meanwhile share the next one.
	reportGap   = 20 * time.Millisecond
	reportBurst = 16
	// maxStatusText limits the message and the error of a status.
	maxStatusText = 2 << 10
	maxPorts      = 64
)

// report is one message with statuses. done is called when they are stored, or need not be.
type report struct {
	node     string
	statuses []TaskStatus
	done     func()
}

// inbox holds the reports that are to be stored. A node sends its next one only after the last was acknowledged, so
// there is at most one per session; the session of a node that sends more ends.
type inbox struct {
	ready chan struct{} // there is a report
	full  chan struct{} // there is a whole batch

	mu      sync.Mutex
	reports []report
	total   int            // statuses in reports
	waiting map[string]int // reports by node
}

func newInbox() *inbox {
	return &inbox{ready: make(chan struct{}, 1), full: make(chan struct{}, 1), waiting: map[string]int{}}
}

// maxWaiting limits the queued reports of one node. It is above one, because reports of a replaced session may still be
// queued.
const maxWaiting = 4

func (i *inbox) put(r report) error {
	if len(r.statuses) > maxOps {
		return fmt.Errorf("node reports %d statuses at once, at most %d", len(r.statuses), maxOps)
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.waiting[r.node] >= maxWaiting {
		return errors.New("node reports without waiting for the answer")
	}
	i.waiting[r.node]++
	i.reports = append(i.reports, r)
	i.total += len(r.statuses)
	i.signal()
	return nil
}

// signal signals ready and full. It needs mu.
func (i *inbox) signal() {
	if len(i.reports) > 0 {
		wakeup.Send(i.ready)
	}
	if i.total >= maxOps {
		wakeup.Send(i.full)
	}
}

// take removes the oldest reports, of at most maxOps statuses together.
func (i *inbox) take() []report {
	i.mu.Lock()
	defer i.mu.Unlock()
	n, total := 0, 0
	for ; n < len(i.reports); n++ {
		r := i.reports[n]
		total += len(r.statuses)
		if total > maxOps && n > 0 {
			break
		}
		i.waiting[r.node]--
		if i.waiting[r.node] == 0 {
			delete(i.waiting, r.node)
		}
	}
	taken := i.reports[:n:n]
	i.reports = append([]report(nil), i.reports[n:]...)
	for _, r := range taken {
		i.total -= len(r.statuses)
	}
	select {
	case <-i.full: // it was about the reports that are taken now
	default:
	}
	i.signal()
	return taken
}

// collect stores reports: at once after a quiet time or when a batch is full, otherwise in batches.
func (t *term) collect(ctx context.Context) error {
	batches := pace{gap: reportGap, burst: reportBurst}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.inbox.ready:
		}
		if wait := batches.wait(time.Now()); wait > 0 {
			select {
			case <-ctx.Done():
			case <-t.inbox.full:
			case <-time.After(wait):
			}
		}
		reports := t.inbox.take()
		if len(reports) == 0 {
			continue
		}
		if err := t.store(ctx, reports); err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return err
		}
		batches.add(time.Now(), reportGap)
		for _, r := range reports {
			r.done()
		}
	}
}

// store proposes the changes of reports until they are in the store.
func (t *term) store(ctx context.Context, reports []report) error {
	start := time.Now()
	var batch state.Batch
	err := state.Transact(ctx, t.cfg.Store, t.cfg.Proposer.Propose, func(v state.View) (state.Batch, error) {
		batch = t.batchOf(v, reports)
		return batch, nil
	})
	switch {
	case errors.Is(err, state.ErrTooLarge) && split(&reports):
		return t.storeHalves(ctx, reports)
	case err != nil:
		return fmt.Errorf("store statuses: %w", err)
	case len(batch.Ops) > 0:
		t.metrics.statuses.Add(float64(len(batch.Ops)))
		t.metrics.store.Observe(time.Since(start).Seconds())
	}
	return nil
}

// split prepares reports for storeHalves: it cuts a single report in two, and leaves several as they are. It returns
// false if there is only one status, which cannot be split.
func split(reports *[]report) bool {
	if len(*reports) > 1 {
		return true
	}
	r := (*reports)[0]
	n := len(r.statuses) / 2
	if n == 0 {
		return false
	}
	*reports = []report{{node: r.node, statuses: r.statuses[:n]}, {node: r.node, statuses: r.statuses[n:]}}
	return true
}

func (t *term) storeHalves(ctx context.Context, reports []report) error {
	half := len(reports) / 2
	if err := t.store(ctx, reports[:half]); err != nil {
		return err
	}
	return t.store(ctx, reports[half:])
}

// batchOf returns the changes of reports to the current store.
func (t *term) batchOf(view state.View, reports []report) state.Batch {
	batch := state.Batch{Time: t.cfg.Clock.Now()}
	place := map[string]int{} // index of the task's op
	for _, r := range reports {
		for _, st := range r.statuses {
			task := view.Task(st.TaskID)
			i, again := place[st.TaskID]
			if again {
				task = batch.Ops[i].Object.(*state.Task)
			}
			next, verdict := accept(task, r.node, st.Status)
			if verdict == verdictForeign {
				t.refuse(r.node, "status", "status refused: the task is not of this node",
					"task", reason.Clip(st.TaskID, 64))
			}
			if verdict != verdictNews {
				t.metrics.dropped.WithLabelValues(string(verdict)).Inc()
				continue
			}
			message, failure := trimmedMessages(st.Status, next.Status, st.Reasons)
			next.SetMessages(message, failure)
			next.AppliedAt = batch.Time
			if st.Status.State == swarm.TaskStateRunning && next.RunningAt.IsZero() {
				next.RunningAt = batch.Time
			}
			if state.ObservedOf(next.Status).Served {
				next.Served = true
			}
			if again {
				batch.Ops[i].Object = next
				continue
			}
			place[st.TaskID] = len(batch.Ops)
			batch.Ops = append(batch.Ops, state.Op{Action: state.Update, Object: next, Expected: task.Modified})
		}
	}
	return batch
}

// verdict says whether a reported status is stored, and if not, why. It labels the metric of dropped statuses.
type verdict string

const (
	verdictNews    verdict = "news"
	verdictGone    verdict = "gone"    // there is no such task, or no longer
	verdictForeign verdict = "foreign" // the task is another node's
	verdictStale   verdict = "stale"   // the store has the same status or a later one
	verdictInvalid verdict = "invalid" // only the leader sets this state
)

// reportable are the states that a node may report. Only the leader sets the others.
var reportable = map[swarm.TaskState]bool{
	swarm.TaskStateAccepted:  true,
	swarm.TaskStatePreparing: true,
	swarm.TaskStateReady:     true,
	swarm.TaskStateStarting:  true,
	swarm.TaskStateRunning:   true,
	swarm.TaskStateComplete:  true,
	swarm.TaskStateShutdown:  true,
	swarm.TaskStateFailed:    true,
	swarm.TaskStateRejected:  true,
	swarm.TaskStateRemove:    true,
}

// accept checks one status from a node, and returns the task as it should be stored if the status is new.
func accept(task *state.Task, node string, st swarm.TaskStatus) (*state.Task, verdict) {
	switch {
	case task == nil:
		return nil, verdictGone
	case task.NodeID != node:
		return nil, verdictForeign
	case !reportable[st.State]:
		return nil, verdictInvalid
	}
	now, next := state.Rank(task.Status.State), state.Rank(st.State)
	ended := state.Terminal(task.Status.State) && st.State != swarm.TaskStateRemove
	if next < now || (next > now && ended) {
		return nil, verdictStale
	}
	st = trim(st)
	if next == now && (st.Timestamp.Before(task.Status.Timestamp) || sameStatus(st, task.Status)) {
		return nil, verdictStale
	}
	task = task.Clone()
	task.Status = st
	return task, verdictNews
}

// trim shortens what a node puts into the store.
func trim(st swarm.TaskStatus) swarm.TaskStatus {
	st.Message = reason.Clip(st.Message, maxStatusText)
	st.Err = reason.Clip(st.Err, maxStatusText)
	if c := st.ContainerStatus; c != nil {
		c := *c
		c.ContainerID = reason.Clip(c.ContainerID, 128)
		st.ContainerStatus = &c
	}
	if len(st.PortStatus.Ports) > maxPorts {
		st.PortStatus.Ports = st.PortStatus.Ports[:maxPorts]
	}
	return st
}

// trimmedMessages returns the message and the error of the status trimmed, each with its reason. whole is the status
// before trim, and reasons describes the texts of whole.
func trimmedMessages(whole, trimmed swarm.TaskStatus, reasons reason.Table) (message, failure reason.Message) {
	return reasons.Of(whole.Message).Clipped(trimmed.Message), reasons.Of(whole.Err).Clipped(trimmed.Err)
}

// sameStatus compares two statuses without their times.
func sameStatus(a, b swarm.TaskStatus) bool {
	a.Timestamp, b.Timestamp = time.Time{}, time.Time{}
	return state.SameJSON(a, b)
}

// pace spaces events out when there are many, but lets them happen at once after a quiet time. Unlike in a
// rate.Limiter, an event may take longer than all of a burst. Not safe for concurrent use.
type pace struct {
	gap   time.Duration // between two events, in the long run
	burst int           // events that may follow each other without a gap
	due   time.Time     // when all events so far have had their gaps
}

// wait returns how long the next event has to wait.
func (p *pace) wait(now time.Time) time.Duration {
	if !p.due.After(now) {
		return 0
	}
	return max(0, p.due.Sub(now)-time.Duration(p.burst-1)*p.gap)
}

// add records an event, which needs the gap or a longer time.
func (p *pace) add(now time.Time, cost time.Duration) {
	if p.due.Before(now) {
		p.due = now
	}
	p.due = p.due.Add(max(cost, p.gap))
}
