// Package swarmevents turns the commits of a manager's store into the events that `docker events` shows. One goroutine
// follows the store (Buffer.Run), and each client reads from a channel of its own.
package swarmevents

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/docker/docker/api/types/events"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// maxEvents is how many past events clients can get (Docker's number).
	maxEvents = 256
	// maxPendingEvents limits the events that a slow client may not have read yet. Beyond it, its stream ends.
	maxPendingEvents = 4096
	// storePoll is how often the buffer checks whether the node has become a manager, or joined another swarm.
	storePoll = time.Second
)

// Buffer turns the commits of the manager's store into Docker's events, and keeps the recent ones.
type Buffer struct {
	store func() *state.Store
	// refreshes makes Run check the store at once. ended is closed when Run has returned.
	refreshes, ended chan struct{}

	mu        sync.Mutex
	following *state.Store
	// since is when the node last had no store: what a starting manager replays happened before that.
	since time.Time
	// index and until are the store's index and time up to which events are published.
	index    uint64
	until    time.Time
	progress chan struct{} // closed when index grows
	past     []events.Message
	readers  map[chan events.Message]struct{}
}

// NewBuffer returns a buffer for the events after now. store returns nil while the node is no manager.
func NewBuffer(store func() *state.Store, now time.Time) *Buffer {
	return &Buffer{
		store:     store,
		since:     now,
		refreshes: make(chan struct{}),
		ended:     make(chan struct{}),
		progress:  make(chan struct{}),
		readers:   map[chan events.Message]struct{}{},
	}
}

// Run follows one store after another, until ctx ends.
func (b *Buffer) Run(ctx context.Context) {
	defer close(b.ended)
	stop := func() {}
	for {
		now, following := b.stores()
		if now != following {
			stop()
			stop = func() {}
			if now != nil {
				stop = b.follow(ctx, now)
			}
			b.mu.Lock()
			b.following = now
			b.mu.Unlock()
		}
		if now == nil {
			b.mu.Lock()
			b.since = time.Now()
			b.mu.Unlock()
		}
		select {
		case <-ctx.Done():
			stop()
			return
		case <-time.After(ctxtime.UntilAligned(storePoll)):
		case <-b.refreshes:
		}
	}
}

// stores returns the node's present store and the one that Run follows; nil for none.
func (b *Buffer) stores() (now, following *state.Store) {
	now = b.store()

	b.mu.Lock()
	defer b.mu.Unlock()
	return now, b.following
}

// Refresh waits until Run follows the present store, so that the change that a request is about to make becomes an
// event. It waits for at most storePoll.
func (b *Buffer) Refresh(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, storePoll)
	defer cancel()
	for now, following := b.stores(); now != following; now, following = b.stores() {
		select {
		case b.refreshes <- struct{}{}:
		case <-b.ended:
			return
		case <-ctx.Done():
			return
		}
	}
}

// CatchUp waits until the events of all commits so far are published, for at most storePoll.
func (b *Buffer) CatchUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, storePoll)
	defer cancel()
	b.Refresh(ctx)
	now, _ := b.stores()
	if now == nil {
		return
	}
	for want := now.Index(); ; {
		b.mu.Lock()
		index, progress := b.index, b.progress
		b.mu.Unlock()
		if index >= want {
			return
		}
		select {
		case <-progress:
		case <-b.ended:
			return
		case <-ctx.Done():
			return
		}
	}
}

// follow starts to publish the events of a store. stop ends that, and waits until it has ended.
func (b *Buffer) follow(ctx context.Context, store *state.Store) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	begun, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		first := sync.OnceFunc(func() { close(begun) })
		_ = store.Follow(ctx, func(v state.View) {
			b.publishCreated(v)
			first()
		}, func(commits []state.Commit) {
			for _, c := range commits {
				b.publishCommit(c)
			}
		})
		first()
	}()
	<-begun
	return func() { cancel(); <-done }
}

// publishCreated publishes what was created since the last event: a swarm exists before its store is followed.
func (b *Buffer) publishCreated(v state.View) {
	b.mu.Lock()
	until := b.since
	if b.until.After(until) { // it was too slow, and starts again
		until = b.until
	}
	b.mu.Unlock()
	var created []state.Object
	add := func(o state.Object) {
		if o.Head().CreatedAt.After(until) {
			created = append(created, o)
		}
	}
	for _, n := range v.Nodes() {
		add(n)
	}
	for _, n := range v.Networks() {
		add(n)
	}
	for _, s := range v.Services() {
		add(s)
	}
	for _, s := range v.Secrets() {
		add(s)
	}
	for _, c := range v.Configs() {
		add(c)
	}
	slices.SortStableFunc(created,
		func(x, y state.Object) int { return x.Head().CreatedAt.Compare(y.Head().CreatedAt) })
	for _, o := range created {
		b.publishChange(state.Change{New: o}, o.Head().CreatedAt)
	}
	b.advance(v.Index(), until)
}

func (b *Buffer) publishCommit(c state.Commit) {
	b.mu.Lock()
	before := c.Time.Before(b.since)
	b.mu.Unlock()
	if !before {
		for _, change := range c.Changes {
			b.publishChange(change, c.Time)
		}
	}
	b.advance(c.Index, c.Time)
}

func (b *Buffer) publishChange(c state.Change, at time.Time) {
	if e, ok := swarmEvent(c); ok {
		e.Scope, e.Time, e.TimeNano = "swarm", at.Unix(), at.UnixNano()
		b.Publish(e)
	}
}

// advance records up to where events are published.
func (b *Buffer) advance(index uint64, until time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if until.After(b.until) {
		b.until = until
	}
	b.index = index
	close(b.progress)
	b.progress = make(chan struct{})
}

// Publish adds an event. It is also for those of the node itself, which no store has.
func (b *Buffer) Publish(e events.Message) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.past) == maxEvents {
		b.past = append(b.past[:0], b.past[1:]...)
	}
	b.past = append(b.past, e)
	for r := range b.readers {
		select {
		case r <- e:
		default:
			b.drop(r)
		}
	}
}

// Subscribe returns the recent events and a channel with new ones. end closes the channel, and so does the buffer if
// the client is too slow.
func (b *Buffer) Subscribe() (past []events.Message, news <-chan events.Message, end func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	r := make(chan events.Message, maxPendingEvents)
	b.readers[r] = struct{}{}
	return append(past, b.past...), r, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.drop(r)
	}
}

// drop closes a reader. The caller holds mu.
func (b *Buffer) drop(r chan events.Message) {
	if _, ok := b.readers[r]; ok {
		delete(b.readers, r)
		close(r)
	}
}
