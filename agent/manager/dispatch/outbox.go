package dispatch

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"sync"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// maxBatchText limits one batch of statuses, in bytes, to well below the largest message that the leader accepts.
const maxBatchText = 512 << 10

// outbox keeps the latest status of each task until the leader has acknowledged it. It remembers acknowledged
// statuses too, and sends them again only to a leader that has lost them, such as one that was restored from a backup.
type outbox struct {
	wake chan struct{} // there may be something to take

	mu          sync.Mutex
	gen         uint64
	latest      map[string]outboxEntry
	acked       map[string]outboxEntry // of the tasks that have none in latest
	inFlight    map[string]uint64      // the statuses in the current batch: their gen, by task
	batch       uint64
	awaitingAck bool // of the current batch
}

type outboxEntry struct {
	status  swarm.TaskStatus
	reasons reason.Table
	gen     uint64
}

func newOutbox() *outbox {
	return &outbox{wake: make(chan struct{}, 1), latest: map[string]outboxEntry{}, acked: map[string]outboxEntry{}}
}

// put adds a status. It is dropped if it was acknowledged, or if a more advanced one of the same task is waiting.
func (o *outbox) put(taskID string, st swarm.TaskStatus) {
	whole, reasons := state.UnpackReasons(st)
	st = trim(whole)
	reasons = reason.TableOf(trimmedMessages(whole, st, reasons))
	o.mu.Lock()
	defer o.mu.Unlock()
	if old, ok := o.acked[taskID]; ok && reflect.DeepEqual(old.status, st) {
		return
	}
	if old, ok := o.latest[taskID]; ok && state.Rank(st.State) < state.Rank(old.status.State) {
		return
	}
	o.gen++
	o.latest[taskID] = outboxEntry{st, reasons, o.gen}
	delete(o.acked, taskID)
	wakeup.Send(o.wake)
}

// take returns the next batch, oldest statuses first, or nothing while one is on its way.
func (o *outbox) take() (batch uint64, statuses []TaskStatus) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.awaitingAck || len(o.latest) == 0 {
		return 0, nil
	}
	ids := slices.Collect(maps.Keys(o.latest))
	slices.SortFunc(ids, func(a, b string) int { return cmp.Compare(o.latest[a].gen, o.latest[b].gen) })
	o.inFlight = map[string]uint64{}
	size := 0
	for _, id := range ids {
		e := o.latest[id]
		size += len(e.status.Message) + len(e.status.Err) + len(e.reasons) + 1<<10
		if len(statuses) == maxOps || (size > maxBatchText && len(statuses) > 0) {
			break
		}
		statuses = append(statuses, TaskStatus{TaskID: id, Status: e.status, Reasons: e.reasons})
		o.inFlight[id] = e.gen
	}
	o.batch++
	o.awaitingAck = true
	return o.batch, statuses
}

// ack removes the statuses of a batch, except those that have changed since.
func (o *outbox) ack(batch uint64) {
	o.mu.Lock()
	if o.awaitingAck && batch == o.batch {
		for id, gen := range o.inFlight {
			if o.latest[id].gen == gen {
				o.acked[id] = o.latest[id]
				delete(o.latest, id)
			}
		}
		o.inFlight, o.awaitingAck = nil, false
	}
	more := len(o.latest) > 0
	o.mu.Unlock()
	if more {
		wakeup.Send(o.wake)
	}
}

// reset prepares for a new session, in which nothing is on its way yet.
func (o *outbox) reset() {
	o.mu.Lock()
	o.inFlight, o.awaitingAck = nil, false
	o.mu.Unlock()
	wakeup.Send(o.wake)
}

// acknowledged returns the statuses that a leader has acknowledged, and that have not changed since.
func (o *outbox) acknowledged() map[string]swarm.TaskStatus {
	o.mu.Lock()
	defer o.mu.Unlock()
	statuses := make(map[string]swarm.TaskStatus, len(o.acked))
	for id, e := range o.acked {
		statuses[id] = e.status
	}
	return statuses
}

// repeatLost sends the acknowledged statuses again that differ from those of the tasks in a session's first update. The
// leader leaves a task out of that update only if it has the acknowledged status (assign.Received.Digest).
func (o *outbox) repeatLost(tasks map[string]state.AssignedTask) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for id, t := range tasks {
		if e, ok := o.acked[id]; ok && !sameStatus(e.status, t.Task.Status) {
			o.latest[id] = e
			delete(o.acked, id)
		}
	}
	wakeup.Send(o.wake)
}

// keepOnly forgets the acknowledged statuses of all other tasks.
func (o *outbox) keepOnly(tasks map[string]state.AssignedTask) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for id := range o.acked {
		if _, ok := tasks[id]; !ok {
			delete(o.acked, id)
		}
	}
}

// size returns the number of statuses that the leader has not acknowledged.
func (o *outbox) size() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.latest)
}
