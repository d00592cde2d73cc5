package control

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"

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

// EventBuffer turns the commits of the manager's store into Docker's events, and keeps the recent ones.
type EventBuffer struct {
	cluster func() (Cluster, bool)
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
	readers  map[*eventReader]struct{}
}

// eventReader is one client.
type eventReader struct {
	Events chan events.Message
	late   bool // it missed an event; Events is closed
}

// NewEventBuffer returns a buffer for the events after now.
func NewEventBuffer(cluster func() (Cluster, bool), now time.Time) *EventBuffer {
	return &EventBuffer{
		cluster:   cluster,
		since:     now,
		refreshes: make(chan struct{}),
		ended:     make(chan struct{}),
		progress:  make(chan struct{}),
		readers:   map[*eventReader]struct{}{},
	}
}

// Run follows one store after another, until ctx ends.
func (b *EventBuffer) Run(ctx context.Context) {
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
func (b *EventBuffer) stores() (now, following *state.Store) {
	if c, ok := b.cluster(); ok {
		now = c.Store()
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return now, b.following
}

// Refresh waits until Run follows the present store, so that the change that a request is about to make becomes an
// event. It waits for at most storePoll.
func (b *EventBuffer) Refresh(ctx context.Context) {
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
func (b *EventBuffer) CatchUp(ctx context.Context) {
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
func (b *EventBuffer) follow(ctx context.Context, store *state.Store) (stop func()) {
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
func (b *EventBuffer) publishCreated(v state.View) {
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

func (b *EventBuffer) publishCommit(c state.Commit) {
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

func (b *EventBuffer) publishChange(c state.Change, at time.Time) {
	if e, ok := swarmEvent(c); ok {
		e.Scope, e.Time, e.TimeNano = "swarm", at.Unix(), at.UnixNano()
		b.publish(e)
	}
}

// advance records up to where events are published.
func (b *EventBuffer) advance(index uint64, until time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if until.After(b.until) {
		b.until = until
	}
	b.index = index
	close(b.progress)
	b.progress = make(chan struct{})
}

func (b *EventBuffer) publish(e events.Message) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.past) == maxEvents {
		b.past = append(b.past[:0], b.past[1:]...)
	}
	b.past = append(b.past, e)
	for r := range b.readers {
		select {
		case r.Events <- e:
		default:
			r.late = true
			b.drop(r)
		}
	}
}

// Subscribe returns the recent events and a reader for new ones. end closes the reader.
func (b *EventBuffer) Subscribe() (past []events.Message, r *eventReader, end func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	r = &eventReader{Events: make(chan events.Message, maxPendingEvents)}
	b.readers[r] = struct{}{}
	return append(past, b.past...), r, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.drop(r)
	}
}

// drop closes a reader. The caller holds mu.
func (b *EventBuffer) drop(r *eventReader) {
	if _, ok := b.readers[r]; ok {
		delete(b.readers, r)
		close(r.Events)
	}
}

// swarmEvent returns Docker's event for a change; false for an internal change, for which Docker has no event.
func swarmEvent(c state.Change) (events.Message, bool) {
	e := events.Message{Action: events.ActionUpdate}
	object, changes := c.New, map[string]string{}
	switch {
	case c.Old == nil:
		e.Action = events.ActionCreate
	case c.New == nil:
		e.Action, object = events.ActionRemove, c.Old
	}
	note := func(what, before, after string) {
		if before == after {
			return
		}
		if before != "" {
			changes[what+".old"] = before
		}
		changes[what+".new"] = after
	}
	name := ""
	switch o := object.(type) {
	case *state.Service:
		e.Type, e.Actor.ID, name = events.ServiceEventType, o.ID, o.Spec.Name
		if old, ok := c.Old.(*state.Service); ok && c.New != nil {
			note("image", imageOf(&old.Spec), imageOf(&o.Spec))
			note("replicas", replicasOf(&old.Spec), replicasOf(&o.Spec))
			note("updatestate", updateState(old), updateState(o))
		}
	case *state.Node:
		e.Type, e.Actor.ID, name = events.NodeEventType, o.ID, o.Spec.Name
		name = cmp.Or(name, o.Description.Hostname)
		if old, ok := c.Old.(*state.Node); ok && c.New != nil {
			note("availability", string(old.Spec.Availability), string(o.Spec.Availability))
			note("role", string(old.Role), string(o.Role))
			note("state", string(old.Status.State), string(o.Status.State))
		}
	case *state.Network:
		e.Type, e.Actor.ID, name = events.NetworkEventType, o.ID, o.Spec.Name
	case *state.Secret:
		e.Type, e.Actor.ID, name = events.SecretEventType, o.ID, o.Spec.Name
	case *state.Config:
		e.Type, e.Actor.ID, name = events.ConfigEventType, o.ID, o.Spec.Name
	default:
		return e, false
	}
	if e.Action == events.ActionUpdate && len(changes) == 0 &&
		c.Old.Head().Version.Index == c.New.Head().Version.Index {
		return e, false
	}
	changes["name"] = name
	e.Actor.Attributes = changes
	return e, true
}

func imageOf(s *swarm.ServiceSpec) string {
	if s.TaskTemplate.ContainerSpec == nil {
		return ""
	}
	return s.TaskTemplate.ContainerSpec.Image
}

func replicasOf(s *swarm.ServiceSpec) string {
	if s.Mode.Replicated == nil || s.Mode.Replicated.Replicas == nil {
		return ""
	}
	return strconv.FormatUint(*s.Mode.Replicated.Replicas, 10)
}

func updateState(s *state.Service) string {
	if s.UpdateStatus == nil {
		return ""
	}
	return string(s.UpdateStatus.State)
}

// MatchEvent reports whether an event of the swarm matches the filters of Docker's client.
func MatchEvent(f filters.Args, e events.Message) bool {
	if !f.ExactMatch("type", string(e.Type)) || !f.ExactMatch("event", string(e.Action)) {
		return false
	}
	if !f.ExactMatch("scope", e.Scope) || !f.MatchKVList("label", e.Actor.Attributes) {
		return false
	}
	for _, kind := range []events.Type{
		events.ContainerEventType, events.ImageEventType, events.VolumeEventType, events.DaemonEventType,
		events.PluginEventType, events.ServiceEventType, events.NodeEventType, events.NetworkEventType,
		events.SecretEventType, events.ConfigEventType,
	} {
		key := string(kind)
		matches := kind == e.Type &&
			(f.FuzzyMatch(key, e.Actor.ID) || f.FuzzyMatch(key, e.Actor.Attributes["name"]))
		if f.Contains(key) && !matches {
			return false
		}
	}
	return true
}
