package volume

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// idleEvery is how often an unchanged volume is sent off-site anyway, which verifies and prunes the store.
const idleEvery = 24 * time.Hour

// sender gives the holder's snapshots to one place: a keeper, or state.OffSite.
type sender struct {
	*set
	v     *state.VolumeSet
	place string
	// store is the off-site repository. It stays open, because opening it needs a key from the leader.
	store *snapshot.Repository
	// last is the newest snapshot that this sender has sent, at the time at.
	last snapshot.Header
	at   time.Time
	// asked is when it last asked for a review of the place's WAL.
	asked time.Time
	// checked is when it last checked that the off-site store has lost nothing.
	checked time.Time
}

// copyTo sends each newest snapshot of the holder to a keeper, or off-site. A slow place skips some.
func (s *set) copyTo(ctx context.Context, v *state.VolumeSet, place string) {
	// A keeper that is retired and chosen again has lost its copy.
	defer s.tell(v, func(r *state.VolumeSetReport) {
		r.Copies = slices.DeleteFunc(r.Copies, func(c state.VolumeCopy) bool { return c.Node == place })
		delete(s.sent, place)
		delete(s.gaps, place)
	})
	defer s.wal.noteSnapshot(place, snapshot.Header{})
	to := &sender{set: s, v: v, place: place, checked: time.Now()}
	if place == state.OffSite {
		defer s.fault(checkOffSite, nil)
		defer s.tell(v, func(r *state.VolumeSetReport) { r.StoreLosses = 0 })
		// The first snapshot may be the final one of a stack whose secret has been removed with it.
		_ = to.open(ctx) // send tries again, and reports the error
	}
	for done, failures := "", 0; ctx.Err() == nil; {
		var again <-chan time.Time
		h, next, err := s.newest(ctx)
		if err == nil && h.Epoch == v.Epoch && h.ID != done {
			var wait time.Duration
			wait, err = to.deliver(ctx, h)
			if wait > 0 {
				again = time.After(wait)
			} else if err == nil {
				done, failures = h.ID, 0
			}
		}
		if err != nil && ctx.Err() == nil {
			again = time.After(backoff.Pause(failures))
			if errors.Is(err, snapshot.ErrReadOnly) {
				again = time.After(backoff.Pause(min(failures, 1)))
			} else if s.n.isKeeperDown(place) {
				err = reason.Errorf("that node is down")
			}
			failures++
			if failures > 1 { // a new keeper may hear of the set later than the holder
				s.tellCopyError(v, place, err)
			}
			if failures == 2 {
				s.log.Warn("copy a snapshot", "volumes", v.Volumes, "peer", place, "err", err)
			}
		}
		if mustRepeat := to.await(ctx, next, again); mustRepeat {
			done = ""
		}
	}
}

// await waits for the next snapshot or attempt, and checks the off-site store meanwhile. It reports whether the newest
// snapshot has to be sent even if it was sent before.
func (to *sender) await(ctx context.Context, next <-chan struct{}, again <-chan time.Time) (mustRepeat bool) {
	var doubts <-chan struct{}
	var due <-chan time.Time
	if to.place == state.OffSite {
		doubts, due = to.doubts, time.After(time.Until(to.checked.Add(checkStoreEvery)))
	}

	select {
	case <-ctx.Done():
	case <-next:
	case <-again:
	case <-to.wal.place(to.place).stalls:
	case <-doubts:
		return to.checkStore(ctx) != nil
	case <-due:
		return to.checkStore(ctx) != nil
	}
	return false
}

// deliver brings the place up to date with h, and reports that to the leader. If the off-site store is not due for a
// snapshot yet, it only returns how long to wait.
func (to *sender) deliver(ctx context.Context, h snapshot.Header) (wait time.Duration, err error) {
	report := copyOf(to.place, h)
	if to.place == state.OffSite {
		report.StoreLosses = to.v.StoreLosses
	}
	unchanged := to.store != nil && h.SameFiles(&to.last)
	list, err := to.marked(ctx, h)
	final, _ := to.final(to.v)
	stalled := to.wal.place(to.place).stalled
	if err == nil && len(list) == 0 && to.store != nil && !stalled {
		if unchanged && time.Since(to.at) < idleEvery {
			report.Snapshot, report.SameAs = to.last.ID, h.ID
			to.settled(report, h.ID, nil)
			return 0, nil
		}
		beginsRun := h.Run() != "" && h.Run() != to.last.Run()                // no WAL follows until it has arrived
		isNew := func(x snapshot.Volume) bool { return !to.last.Has(x.Name) } // no earlier snapshot restores the set
		isUrgent := final.snapshot == h.ID || beginsRun || slices.ContainsFunc(h.Volumes, isNew)
		if wait := time.Until(to.at.Add(to.v.Policy.OffSiteEvery)); wait > 0 && !isUrgent {
			return wait, nil
		}
	}
	began := time.Now()
	if err == nil && to.place == state.OffSite { // the upload would hide a loss, which concerns other sets too
		if failure := to.checkStore(ctx); errors.Is(failure, snapshot.ErrStalled) {
			err = failure
		}
	}
	for _, m := range list {
		if err == nil && m.ID != h.ID {
			// A snapshot that was damaged or pruned meanwhile must not hold up the newer ones.
			_, err = to.send(ctx, m.ID)
			if errors.Is(err, snapshot.ErrDamaged) || errors.Is(err, snapshot.ErrNotFound) {
				err = nil
			}
		}
	}
	if err == nil {
		report.Sent, err = to.send(ctx, h.ID)
	}
	if ctx.Err() != nil {
		return 0, context.Cause(ctx)
	}
	to.settled(report, h.ID, err)
	if err == nil {
		mayHaveMissed := len(list) > 0 || stalled || h.Run() != to.last.Run() || time.Since(to.asked) >= reviewEvery
		to.last, to.at = h, began
		to.wal.noteSnapshot(to.place, h)
		to.pruneStore(ctx, unchanged)
		if to.store != nil && h.Postgres != nil && mayHaveMissed {
			to.asked = time.Now()
			to.wal.askReview(to.place)
		}
	}
	return 0, err
}

// settled records the outcome of sending the holder's snapshot id to the place, and reports a success to the leader.
func (to *sender) settled(report state.VolumeCopy, id string, err error) {
	if err == nil {
		to.tellCopy(to.v, report)
	}
	to.mu.Lock()
	defer to.mu.Unlock()
	to.sent[to.place] = outcome{id, err}
}

// marked returns the snapshots that a slow place never skips: those with a Reason, and those that begin or end a span.
// They are newer than the place's newest, up to h, the oldest first. Keepers are sent only this epoch's, and fetch the
// others themselves.
func (to *sender) marked(ctx context.Context, h snapshot.Header) (marked []snapshot.Header, _ error) {
	list, err := to.repository().Snapshots(ctx)
	list = slices.DeleteFunc(list, func(m snapshot.Header) bool {
		isNewer := snapshot.NewestFirst(m, h) < 0
		keeperFetches := to.place != state.OffSite && m.Epoch != h.Epoch
		return slices.Contains(to.v.Dropped, m.ID) || isNewer || keeperFetches
	})
	mayBeMarked := func(m snapshot.Header) bool { return m.Reason != "" || m.WAL != nil }
	if err != nil || (!slices.ContainsFunc(list, mayBeMarked) && to.last.WAL == nil) {
		return nil, err
	}
	has := []snapshot.Header{to.last}
	if to.last.ID == "" {
		if has, err = to.list(ctx); err != nil {
			return nil, err
		}
	}
	list = slices.DeleteFunc(list, func(m snapshot.Header) bool {
		if len(has) == 0 {
			return m.Epoch != h.Epoch
		}
		return snapshot.NewestFirst(m, has[0]) >= 0
	})
	withLast := slices.Concat(list, has[:min(1, len(has))])
	for i, m := range slices.Backward(list) {
		if m.Reason != "" || snapshot.Bounds(withLast, i) {
			marked = append(marked, m)
		}
	}
	return marked, nil
}

// open opens the off-site store. For a read-only store it returns snapshot.ErrReadOnly, and the next call tries again.
func (to *sender) open(ctx context.Context) error {
	if to.store != nil && !to.store.IsReplaced() {
		return nil
	}
	store, err := to.openOffSite(ctx)
	if err == nil && store.ReadOnly() {
		return snapshot.ErrReadOnly
	}
	to.store = store
	return err
}

func (to *sender) list(ctx context.Context) ([]snapshot.Header, error) {
	if to.place != state.OffSite {
		_, has, err := to.n.list(ctx, to.place, to.id)
		return has, err
	}
	if err := to.open(ctx); err != nil {
		return nil, err
	}
	return to.store.Snapshots(ctx)
}

func (to *sender) send(ctx context.Context, id string) (sent int64, err error) {
	if to.place != state.OffSite {
		keeper, err := to.n.remote(to.place, to.id)
		if err != nil {
			return 0, err
		}
		return keeper.Push(ctx, to.repository(), id)
	}
	if err := to.open(ctx); err != nil {
		return 0, err
	}
	return snapshot.Copy(ctx, to.store, to.repository(), id)
}

// pruneStore applies the off-site store's retention, and checks it.
func (to *sender) pruneStore(ctx context.Context, idle bool) {
	v, _ := to.view()
	if to.store == nil || !v.Policy.Active() {
		return
	}
	keep, err := offSiteRetention(v)
	keep.Idle = idle
	if err == nil {
		err = to.store.Prune(ctx, keep)
	}
	if ctx.Err() == nil {
		to.fault(checkOffSite, err)
	}
}
