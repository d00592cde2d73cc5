package sleep

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/state"
)

const (
	// While a stack waits or grows, or a node lacks memory, the room is counted at least every queuePoll, because
	// stacks become idle with time. That reads all stacks that wait or are awake, so it is repeated only after
	// queuePause, except for a stack that has just arrived.
	queuePoll  = time.Second
	queuePause = 100 * time.Millisecond
	// longWait is the wait for room that the log mentions.
	longWait = 30 * time.Second
)

// queue has the stacks that wait for room, and those that hold it.
type queue struct {
	log     *slog.Logger
	waiting map[string]*waiter
	// awake has those that can sleep. admitted has those of them that the queue is waking, and growing those that start
	// tasks for another reason, and so have no room yet.
	awake, admitted, growing map[string]bool
	// next is when serve has to be called again; zero is never. Calls before paused do nothing.
	next, paused time.Time
}

type waiter struct {
	since    time.Time
	isLogged bool
}

func newQueue(log *slog.Logger) *queue {
	return &queue{
		log: log, waiting: map[string]*waiter{},
		awake: map[string]bool{}, admitted: map[string]bool{}, growing: map[string]bool{},
	}
}

// note takes what a stack has decided.
func (q *queue) note(st *stack) {
	switch {
	case st.wanted == "":
		delete(q.waiting, st.name)
	case q.waiting[st.name] == nil:
		if len(q.waiting) == 0 {
			q.paused = time.Time{}
		}
		q.waiting[st.name] = &waiter{since: st.now}
	}

	if !st.has(state.SleepWaking) {
		delete(q.admitted, st.name)
	}
	delete(q.awake, st.name)
	delete(q.growing, st.name)
	if st.sleepAfter() == 0 || st.staysAsleep() {
		return
	}

	q.awake[st.name] = true
	if !q.admitted[st.name] && st.isGrowing() {
		q.growing[st.name] = true
	}
}

// serve wakes the stacks for which there is room, in the order of their arrival, and closes idle ones for the others.
// decided returns a stack after its own decision.
func (q *queue) serve(view state.View, usage Usage, now time.Time, decided func(name string) *stack) {
	if len(q.waiting) == 0 && len(q.growing) == 0 && !lacksMemory(usage) {
		q.next = time.Time{}
		return
	}
	if now.Before(q.paused) {
		q.next = q.paused
		return
	}

	for _, name := range slices.Concat(slices.Collect(maps.Keys(q.waiting)), slices.Collect(maps.Keys(q.awake))) {
		q.note(decided(name))
	}
	r := newRoom(view, usage, now)
	for name := range q.awake {
		r.add(decided(name))
	}

	r.keepReserve()
	for _, name := range q.inOrder() {
		st := decided(name)
		r.admit(st)
		q.note(st)
		if st.wanted == "" {
			q.admitted[name] = true
		}
		q.logLongWait(st)
	}

	q.next, q.paused = now.Add(queuePoll), now.Add(queuePause)
}

func (q *queue) inOrder() []string {
	return slices.SortedFunc(maps.Keys(q.waiting), func(a, b string) int {
		return cmp.Or(q.waiting[a].since.Compare(q.waiting[b].since), cmp.Compare(a, b))
	})
}

func (q *queue) logLongWait(st *stack) {
	w := q.waiting[st.name]
	if w == nil || w.isLogged || st.now.Sub(w.since) < longWait {
		return
	}

	w.isLogged = true
	q.log.Warn("stack waits for memory that other stacks use", "stack", st.name, "cause", st.wanted)
}
