// Package requestlog takes the requests of sites from the reverse proxy to the node's store of logs.
//
// A request never waits for the disk: Add only appends to a queue in memory, which Run writes about once a second. Each
// site has one queue and one series in the store for its failed requests, and another for the rest. A flood therefore
// fills only its own. What does not fit is counted, and a line of the stream logs.Gap takes its place.
package requestlog

import (
	"context"
	"fmt"
	"hash/fnv"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/internal/wakeup"
)

const (
	// writeEvery is the pause after a write, unless a queue is filling up. Each write syncs the disk.
	writeEvery = time.Second
	// A queue may always hold ownBytes. It grows up to maxQueueBytes while the queues of its class, failed or not, hold
	// less than sharedBytes together.
	ownBytes      = 64 << 10
	maxQueueBytes = 4 << 20
	sharedBytes   = 8 << 20
	// lineCost is the memory of a waiting line besides its text.
	lineCost = 96
)

// Store is a logstore.Store.
type Store interface {
	Keeps() bool
	Append(id string, source logs.Source, r logs.Reader) error
	Position(id string) logs.Position
	Release(id string)
}

// Recorder records the requests of one node. It is safe for concurrent use.
type Recorder struct {
	store Store
	// These have capacity 1. waiting: there is something to write. filling: do not wait for more.
	waiting, filling chan struct{}

	mu     sync.Mutex
	queues map[logs.Source]*queue
	// held is the bytes that wait or are being written, by Source.Failed.
	held map[bool]int
}

// queue is what waits for one series.
type queue struct {
	lines []logs.Line
	// bytes includes the lines that are being written.
	bytes int
	// overflowed counts the requests that found no room, and unwritten the requests that the store refused.
	overflowed, unwritten int
}

// New returns a Recorder, which writes nothing before Run.
func New(store Store) *Recorder {
	return &Recorder{
		store: store, waiting: make(chan struct{}, 1), filling: make(chan struct{}, 1),
		queues: map[logs.Source]*queue{}, held: map[bool]int{},
	}
}

// Add records a request that has just ended. site has the stack, the service and the route. Add does no IO.
func (r *Recorder) Add(site logs.Source, request logs.Request) {
	if !r.store.Keeps() {
		return
	}
	site.Kind, site.Failed = logs.Requests, request.Failed()
	line := logs.Line{Stream: logs.Stdout, Text: request.AppendLine(make([]byte, 0, 128))}
	r.mu.Lock()
	q := r.queues[site]
	if q == nil {
		q = new(queue)
		r.queues[site] = q
	}
	mayGrow := q.bytes < maxQueueBytes && r.held[site.Failed] < sharedBytes
	if q.bytes < ownBytes || mayGrow {
		line.Time = time.Now() // under the lock, so that a queue is in order
		q.lines = append(q.lines, line)
		q.bytes += cost(line)
		r.held[site.Failed] += cost(line)
	} else {
		q.overflowed++
	}
	isFilling := q.bytes > maxQueueBytes/4
	r.mu.Unlock()
	wakeup.Send(r.waiting)
	if isFilling {
		wakeup.Send(r.filling)
	}
}

func cost(l logs.Line) int { return lineCost + cap(l.Text) }

// Run writes until ctx ends, and then once more. The store reports its own failures.
func (r *Recorder) Run(ctx context.Context) error {
	defer r.writeAll()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-r.waiting:
		}
		r.writeAll()
		select {
		case <-ctx.Done():
			return nil
		case <-r.filling:
		case <-time.After(writeEvery):
		}
	}
}

// writeAll writes each queue once, those of failed requests first.
func (r *Recorder) writeAll() {
	var failed, others []logs.Source
	r.mu.Lock()
	for source := range r.queues {
		if source.Failed {
			failed = append(failed, source)
		} else {
			others = append(others, source)
		}
	}
	r.mu.Unlock()
	for _, source := range append(failed, others...) {
		r.write(source)
	}
}

func (r *Recorder) write(source logs.Source) {
	r.mu.Lock()
	q := r.queues[source]
	taken, now := *q, time.Now()
	q.lines, q.overflowed, q.unwritten = nil, 0, 0
	r.mu.Unlock()

	lost := r.keep(source, taken, now)

	r.mu.Lock()
	q.bytes -= taken.bytes
	r.held[source.Failed] -= taken.bytes
	q.unwritten = lost
	isEmpty := len(q.lines)+q.overflowed+q.unwritten == 0
	if isEmpty {
		delete(r.queues, source)
	}
	r.mu.Unlock()
	if !isEmpty {
		wakeup.Send(r.waiting)
	}
}

// keep appends a queue to the store. It returns how many requests are neither kept nor counted in a gap.
func (r *Recorder) keep(source logs.Source, q queue, now time.Time) (lost int) {
	lines := q.lines
	gap := func(count int, why string) {
		if count > 0 {
			text := fmt.Appendf(nil, "%d requests for %s were not recorded: %s", count, source.Site, why)
			lines = append(lines, logs.Line{Time: now, Stream: logs.Gap, Text: text})
		}
	}
	gap(q.unwritten, "the node's disk was full or failing")
	gap(q.overflowed, "they arrived faster than the node could write them")

	id := fmt.Sprintf("requests %s %s %s %t", source.Stack, source.ServiceID, source.Site, source.Failed)
	// The store divides a service's space fairly between its versions, so each series poses as a version.
	hash := fnv.New32a()
	hash.Write([]byte(id))
	source.Version = uint64(hash.Sum32())

	defer r.store.Release(id)
	before := r.store.Position(id).Lines
	if r.store.Append(id, source, logs.Slice(lines...)) == nil {
		return 0
	}
	kept := int(max(r.store.Position(id).Lines, before) - before)
	return len(q.lines) - kept + q.overflowed + q.unwritten
}
