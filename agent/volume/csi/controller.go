package csi

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// backoff is the pause after an error. It begins to double after the maxForced-th error.
var backoff = ctxtime.Backoff{First: time.Second, Max: 30 * time.Second}

const (
	// maxForced is how often a step of a forced removal is tried before it is skipped.
	maxForced = 3
	// maxAtOnce is how many volumes are worked on at a time.
	maxAtOnce = 16
	// proposeTimeout bounds one round of consensus.
	proposeTimeout = 20 * time.Second
)

// Lead is the leader's control loop for cluster volumes, for one term of leadership. It creates volumes, and attaches
// them to the nodes whose tasks need them. This machine must have plugins with CSI's controller service. release asks a
// node to unmount a volume, by calling Release there. Lead returns nil when ctx ends.
func (n *Node) Lead(
	ctx context.Context, store *state.Store,
	propose state.Propose,
	release func(ctx context.Context, nodeID, volumeID string) (users []string, err error),
) error {
	g, ctx := errgroup.WithContext(ctx)
	t := &term{
		store:   store,
		propose: propose,
		release: release,
		plugins: n.Plugins,
		log:     n.log,
		users:   map[string]map[string]string{},
		wake:    map[string]chan struct{}{},
		slots:   make(chan struct{}, maxAtOnce),
	}
	t.start = func(id string, wake <-chan struct{}) {
		g.Go(func() error {
			t.run(ctx, id, wake)
			return nil
		})
	}
	g.Go(func() error { return store.Follow(ctx, t.begin, t.changed) })
	return g.Wait()
}

// term is the state of Lead.
type term struct {
	store   *state.Store
	propose state.Propose
	release func(ctx context.Context, nodeID, volumeID string) ([]string, error)
	plugins *Finder
	log     *slog.Logger
	// start starts a goroutine for a volume.
	start func(id string, wake <-chan struct{})
	slots chan struct{}

	mu    sync.Mutex
	users map[string]map[string]string // by volume: the tasks that have it and have not ended, with their nodes
	wake  map[string]chan struct{}     // by volume that has a goroutine; capacity 1: the volume has changed
}

// begin finds the users of all volumes in a view of the store, and reconciles each volume.
func (t *term) begin(v state.View) {
	t.mu.Lock()
	clear(t.users)
	for _, x := range v.Tasks() {
		t.addUser(x)
	}
	t.mu.Unlock()
	for _, x := range v.ClusterVolumes() {
		t.poke(x.ID)
	}
}

func (t *term) changed(commits []state.Commit) {
	affected := map[string]struct{}{}
	t.mu.Lock()
	for _, c := range commits {
		for _, ch := range c.Changes {
			t.apply(c.View, ch, affected)
		}
	}
	t.mu.Unlock()
	for id := range affected {
		t.poke(id)
	}
}

// apply updates users by a change, and adds the volumes that the change affects. mu is held.
func (t *term) apply(v state.View, ch state.Change, affected map[string]struct{}) {
	o := cmp.Or(ch.New, ch.Old)
	switch o := o.(type) {
	case *state.ClusterVolume:
		// The term itself records a volume's problem. That must not lead to another try at once: the texts of some
		// plugins differ each time.
		if old, ok := ch.Old.(*state.ClusterVolume); !ok || ch.New == nil || old.Problem == o.Problem {
			affected[o.ID] = struct{}{}
		}
	case *state.Task:
		if old, ok := ch.Old.(*state.Task); ok {
			for _, u := range old.Volumes {
				delete(t.users[u.ID], old.ID)
				affected[u.ID] = struct{}{}
			}
		}
		if ch.New != nil {
			t.addUser(o)
		}
		for _, u := range o.Volumes {
			affected[u.ID] = struct{}{}
		}
	case *state.Node:
		old, _ := ch.Old.(*state.Node)
		if old == nil {
			return
		}
		isRemoved := ch.New == nil
		if !isRemoved && old.Status.State == o.Status.State {
			return
		}
		for _, x := range v.ClusterVolumes() { // the node is back, or removed: volumes may have waited for that
			if x.On(o.ID) != nil {
				affected[x.ID] = struct{}{}
			}
		}
	}
}

// addUser adds a task to the users of its volumes, unless it has ended. mu is held.
func (t *term) addUser(x *state.Task) {
	if state.Terminal(x.Status.State) {
		return
	}
	for _, u := range x.Volumes {
		if t.users[u.ID] == nil {
			t.users[u.ID] = map[string]string{}
		}
		t.users[u.ID][x.ID] = x.NodeID
	}
}

// wanted lists the nodes with tasks that have a volume.
func (t *term) wanted(id string) []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Compact(slices.Sorted(maps.Values(t.users[id])))
}

// poke starts the goroutine of a volume, or wakes it up.
func (t *term) poke(id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	wake, runs := t.wake[id]
	if !runs {
		wake = make(chan struct{}, 1)
		t.wake[id] = wake
		t.start(id, wake)
		return
	}
	wakeup.Send(wake)
}

// run reconciles a volume until there is nothing left to do.
func (t *term) run(ctx context.Context, id string, wake <-chan struct{}) {
	for failures := 0; ; {
		moved, err := t.reconcile(ctx, id, failures >= maxForced)
		if ctx.Err() != nil {
			return
		}
		if moved || err == nil {
			failures = 0
		}
		if err != nil {
			failures++
			t.log.Debug("a volume waits", "volume", id, "err", err, "attempt", failures)
		}
		if perr := t.setProblem(ctx, id, err); perr != nil && err == nil {
			err = perr
		}
		if err == nil {
			if t.end(id, wake) {
				return
			}
			continue
		}
		sleep(ctx, backoff.Pause(failures-maxForced), wake)
	}
}

// end ends the goroutine of a volume, unless the volume has changed again.
func (t *term) end(id string, wake <-chan struct{}) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	select {
	case <-wake:
		return false
	default:
		delete(t.wake, id)
		return true
	}
}

// sleep waits before the next try. A change of the volume may have removed the obstacle, so it ends the pause early. A
// minimum pause always remains, so that tries never run in a tight loop.
func sleep(ctx context.Context, pause time.Duration, wake <-chan struct{}) {
	late := time.After(pause)
	_ = ctxtime.Sleep(ctx, backoff.First/4)
	select {
	case <-wake:
	case <-late:
	case <-ctx.Done():
	}
}

// reconcile takes one step after another until none is left, and reports whether it took any. With force, the first
// step of a forced removal is skipped if it fails.
func (t *term) reconcile(ctx context.Context, id string, force bool) (moved bool, err error) {
	select {
	case t.slots <- struct{}{}:
		defer func() { <-t.slots }()
	case <-ctx.Done():
		return false, context.Cause(ctx)
	}
	for {
		v := t.store.View()
		c := v.ClusterVolume(id)
		if c == nil {
			return moved, nil
		}
		s := step{term: t, view: v, volume: c, wanted: t.wanted(id), force: force && c.Forced}
		if did, err := s.do(ctx); err != nil || !did {
			return moved, err
		}
		moved, force = true, false
	}
}

// setProblem records in the store what a volume waits for; nil: for nothing.
func (t *term) setProblem(ctx context.Context, id string, err error) error {
	text := ""
	if err != nil {
		text = reason.Clip(err.Error(), maxText)
	}
	return t.change(ctx, id, func(c *state.ClusterVolume) bool {
		changed := c.Problem != text
		c.Problem = text
		return changed
	})
}

// change proposes a change of a volume, and retries if the volume was modified meanwhile. A deleted volume is no error.
func (t *term) change(ctx context.Context, id string, do func(*state.ClusterVolume) (changed bool)) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()

	err := state.Transact(ctx, t.store, t.propose, func(v state.View) (state.Batch, error) {
		c := v.ClusterVolume(id)
		if c == nil {
			return state.Batch{}, nil
		}

		c = c.Clone()
		if !do(c) {
			return state.Batch{}, nil
		}
		return state.UpdateBatch(c, time.Now()), nil
	})
	if err != nil {
		return fmt.Errorf("write down the state of a volume: %w", err)
	}
	return nil
}
