package dispatch

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/lib/wakeup"
	"github.com/meshswarm/meshswarm/internal/reason"
	"github.com/meshswarm/meshswarm/raft/state"
)

// maxBatchText limits one batch of statuses, in bytes, to well below the largest message that the leader accepts.
const maxBatchText = 512 << 10

// outbox keeps the latest status of each task until the leader has acknowledged it.
type outbox struct {
	wake chan struct{} // there may be something to take

	mu          sync.Mutex
	gen         uint64
	latest      map[string]unackedStatus
	inFlight    map[string]uint64 // the statuses in the current batch: their gen, by task
	batch       uint64
	awaitingAck bool // of the current batch
}

type unackedStatus struct {
	status  swarm.TaskStatus
	reasons reason.Table
	gen     uint64
}

func newOutbox() *outbox {
	return &outbox{wake: make(chan struct{}, 1), latest: map[string]unackedStatus{}}
}

// put adds a status. It is dropped if a more advanced one of the same task is waiting already.
func (o *outbox) put(taskID string, st swarm.TaskStatus) {
	whole, reasons := state.UnpackReasons(st)
	st = trim(whole)
	reasons = reason.TableOf(trimmedMessages(whole, st, reasons))
	o.mu.Lock()
	old, ok := o.latest[taskID]
	if !ok || state.Rank(st.State) >= state.Rank(old.status.State) {
		o.gen++
		o.latest[taskID] = unackedStatus{st, reasons, o.gen}
	}
	o.mu.Unlock()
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

// size returns the number of statuses that the leader has not acknowledged.
func (o *outbox) size() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.latest)
}
