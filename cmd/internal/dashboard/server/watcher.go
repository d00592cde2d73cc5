package server

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/client"
)

// The states of a link.
const (
	connecting = "connecting"
	live       = "live"
	leaderless = "leaderless"
	refused    = "refused" // the user's access has ended
	lost       = "lost"
)

// link is the row that tells the page the state of the connection to the swarm.
type link struct {
	State string
	// Manager is the host name of the manager that answers, or that answered last.
	Manager string
	Error   string `json:",omitempty"`
}

// watcher reads the swarm for all pages, as long as one is open.
type watcher struct {
	cfg Config
	// wake ends the pause between two readings.
	wake chan struct{}

	mu      sync.Mutex
	pages   int
	at      int // the manager in use
	tables  snapshot
	changed chan struct{} // closed when tables is replaced
}

func newWatcher(cfg Config) *watcher {
	w := &watcher{cfg: cfg, wake: make(chan struct{}, 1), changed: make(chan struct{})}
	w.publish(linkTable(link{State: connecting}))
	return w
}

func linkTable(l link) snapshot { return snapshot{"link": {"": encode(l)}} }

// subscribe registers an open page, which keeps the watcher reading, until end is called.
func (w *watcher) subscribe() (end func()) {
	count := func(n int) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.pages += n
	}
	count(1)
	w.refresh()
	return func() { count(-1) }
}

// refresh asks for a reading soon.
func (w *watcher) refresh() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

func (w *watcher) latest() (tables snapshot, changed <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.tables, w.changed
}

func (w *watcher) publish(tables snapshot) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.tables = w.tables.with(tables)
	close(w.changed)
	w.changed = make(chan struct{})
}

// manager returns the manager in use.
func (w *watcher) manager() *client.Client {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.cfg.Managers[w.at]
}

func (w *watcher) watched() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.pages > 0
}

// run follows one manager after another, until ctx ends.
func (w *watcher) run(ctx context.Context) {
	past, name := &timeline{}, ""
	var failures []link // of the last try at each manager, since one was live
	for ctx.Err() == nil {
		if !w.watched() {
			failures = nil
			w.publish(linkTable(link{State: connecting, Manager: name}))
			w.pause(ctx, 0, time.Hour)
			continue
		}
		manager := w.manager()
		r := &reader{own: ownClient(w.cfg.Commands, manager), manager: manager, name: name}
		err := w.follow(ctx, r, past)
		name = r.name
		if !w.watched() {
			continue
		}
		if r.wasLive {
			failures = nil
		}
		if r.wasLive && ctx.Err() == nil && failure(name, err).State == lost {
			past.addLoss(name, time.Now())
		}
		failures = append(failures[max(len(failures)+1-len(w.cfg.Managers), 0):], failure(name, err))
		w.publish(linkTable(telling(failures)))
		w.mu.Lock()
		w.at = (w.at + 1) % len(w.cfg.Managers)
		w.mu.Unlock()
		w.pause(ctx, w.cfg.Interval, 0)
	}
}

// failure describes why the watcher gave up on a manager. err is nil if the manager has no leader.
func failure(manager string, err error) link {
	switch {
	case err == nil || errdefs.IsUnavailable(err):
		return link{State: leaderless, Manager: manager}
	case errdefs.IsPermissionDenied(err):
		return link{State: refused, Manager: manager, Error: err.Error()}
	case client.IsErrConnectionFailed(err): // its text asks for Docker's daemon
		return link{State: lost, Manager: manager, Error: "the manager does not answer"}
	}
	return link{State: lost, Manager: manager, Error: err.Error()}
}

// telling returns the most informative failure: a manager that answers knows more than one that is gone. The choice
// does not depend on the order, so the page does not flicker while the managers are tried in turn.
func telling(failures []link) link {
	states := []string{refused, leaderless, lost}
	return slices.MinFunc(failures, func(a, b link) int {
		return cmp.Or(slices.Index(states, a.State)-slices.Index(states, b.State), cmp.Compare(a.Error, b.Error))
	})
}

// follow reads from one manager until it fails, or no page is open. If there are other managers, it also gives up on a
// manager without a leader, which may be cut off from the rest.
func (w *watcher) follow(ctx context.Context, r *reader, past *timeline) error {
	if err := r.greet(ctx); err != nil {
		return err
	}
	var events sync.WaitGroup
	defer events.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	mayReadEvents := r.rights.Scope == nil
	events.Go(func() {
		for mayReadEvents && ctx.Err() == nil {
			past.follow(ctx, r.manager, w.refresh)
			sleep(ctx, 5*w.cfg.Interval, nil)
		}
	})
	for ctx.Err() == nil && w.watched() {
		began := time.Now()
		tables, state, err := r.read(ctx)
		if err != nil {
			return err
		}
		tables["events"] = past.table()
		w.publish(tables.with(linkTable(link{State: state, Manager: r.name})))
		r.wasLive = r.wasLive || state == live
		if state != live && len(w.cfg.Managers) > 1 {
			return nil
		}
		// A large swarm is read less often, so that a page takes at most a third of a manager's processor.
		w.pause(ctx, min(max(2*time.Since(began), w.cfg.Interval/5), 10*w.cfg.Interval), w.cfg.Interval*4/5)
	}
	return nil
}

// pause waits for the duration least, and then for the duration more, which refresh can cut short.
func (w *watcher) pause(ctx context.Context, least, more time.Duration) {
	sleep(ctx, least, nil)
	sleep(ctx, more, w.wake)
}

func sleep(ctx context.Context, d time.Duration, wake <-chan struct{}) {
	select {
	case <-time.After(d):
	case <-wake:
	case <-ctx.Done():
	}
}
