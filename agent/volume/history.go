package volume

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// The holder sends only its newest snapshot. The older ones follow the set when its nodes change: the holder and each
// keeper fetch what they lack, and a retired node keeps its own until they have done so.

// handOnTime is how long a retired node waits for the others before it reports that.
const handOnTime = 10 * time.Minute

// maxShed limits how many snapshots a holder remembers not to fetch again.
const maxShed = 1024

func retention(v *state.VolumeSet, text string) (snapshot.Retention, error) {
	keep, err := snapshot.ParseKeep(text)
	return snapshot.Retention{Keep: keep, Spared: v.Spared, Dropped: v.Dropped, Epoch: v.Epoch, Now: time.Now()}, err
}

// retention returns this node's current retention. While no service asks for copies, no snapshot expires.
func (s *set) retention() (snapshot.Retention, error) {
	v, _ := s.view()
	keep, err := retention(v, v.Policy.Keep)
	if !v.Policy.Active() {
		keep.Keep.Last = math.MaxInt
	}
	keep.Unsent = s.wal.unsent()
	s.mu.Lock()
	defer s.mu.Unlock()
	keep.Dropped = slices.Concat(keep.Dropped, s.givenUp)
	return keep, err
}

// prune applies the retention to the node's repository, and checks it.
func (s *set) prune(ctx context.Context) {
	keep, err := s.retention()
	if err == nil {
		err = s.repository().Prune(ctx, keep)
	}
	err = cmp.Or(err, s.tellOwnGaps(ctx))
	if ctx.Err() != nil {
		return
	}
	s.fault(checkOwn, err)
	v, _ := s.view()
	stored := s.repository().Stored()
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.report; r.Status != nil && r.Epoch == v.Epoch {
		r.Status.Stored = stored
		wakeup.Send(s.dirty)
	}
}

// shed makes the next prune delete those of the holder's older snapshots that a keeper or the off-site store also has,
// because the volumes and new snapshots need the space.
func (s *set) shed(ctx context.Context, v *state.VolumeSet) {
	own, _ := s.repository().Snapshots(ctx) // prune reports the same error
	if len(own) < 2 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, searchTime)
	defer cancel()
	now, _ := s.view()
	places := s.n.up(now.Keepers)
	older := own[1:]
	if len(places) == 0 && now.Policy.OffSite != "" && !own[0].SameFiles(&own[len(own)-1]) { // listings cost money
		places = []string{state.OffSite}
	}
	var ids []string
	for _, place := range places {
		has, _ := (&sender{set: s, v: v, place: place}).list(ctx) // copyTo reports a place that fails
		for _, h := range has {
			if slices.ContainsFunc(older, func(o snapshot.Header) bool { return o.ID == h.ID }) {
				ids = append(ids, h.ID)
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.givenUp) == 0 && len(ids) > 0 {
		s.log.Warn("the disk is nearly full: this node gives up the older snapshots that other places have",
			"volumes", v.Volumes)
	}
	s.givenUp = append(s.givenUp[max(0, len(s.givenUp)-maxShed):], ids...)
}

// behind reports whether the newest of own is older than the newest of other.
func behind(own, other []snapshot.Header) bool {
	return len(other) > 0 && (len(own) == 0 || snapshot.NewestFirst(other[0], own[0]) < 0)
}

// fetchHistory fetches missing older snapshots from another node, each time this node has stored a new snapshot.
func (s *set) fetchHistory(ctx context.Context, peer string) {
	what := "fetch older snapshots from " + s.n.name(peer)
	defer s.fault(what, nil)
	for failures := 0; ctx.Err() == nil; {
		_, next, _ := s.newest(ctx)
		var again <-chan time.Time
		if err := s.fetchOlder(ctx, peer); err == nil {
			failures = 0
			s.fault(what, nil)
		} else {
			again = time.After(backoff.Pause(failures))
			failures++
			// Early failures are normal: the peer may just have pruned a snapshot, or not know this node yet.
			if failures > 2 && ctx.Err() == nil {
				s.fault(what, err)
			}
		}
		select {
		case <-ctx.Done():
		case <-next:
		case <-again:
		}
	}
}

// fetchOlder copies the older snapshots that this node lacks and would retain from a peer, and their WAL. It does
// nothing while this node is behind or short of space, because the newest snapshot needs network and disk first.
func (s *set) fetchOlder(ctx context.Context, peer string) error {
	src, offered, err := s.n.list(ctx, peer, s.id)
	own, unread := s.repository().Snapshots(ctx)
	keep, invalid := s.retention()
	if err := cmp.Or(err, unread, invalid); err != nil || behind(own, offered) {
		return err
	}
	var failed error
	for _, h := range keep.Wants(own, offered) {
		if s.repository().Tight() {
			break
		}
		_, err := snapshot.Copy(ctx, s.repository(), src, h.ID)
		if errors.Is(err, snapshot.ErrDamaged) {
			failed = cmp.Or(failed, err)
		} else if err != nil && !errors.Is(err, snapshot.ErrNotFound) {
			return err
		}
	}
	if len(own) == 0 {
		return failed
	}
	return cmp.Or(failed, s.fetchWAL(ctx, src, own[0]))
}

// retire deletes the node's snapshots of the set, once the other nodes have fetched them or the set is dissolved.
func (s *set) retire(ctx context.Context, v *state.VolumeSet) {
	const what = "give up its snapshots"
	defer s.fault(what, nil)
	began, whole := time.Now(), map[string]bool{}
	retry(ctx, func() error {
		if err := s.handedOn(ctx, whole); err != nil {
			return err
		}
		err := errors.Join(os.RemoveAll(filepath.Join(s.dir, repoDir)), os.RemoveAll(filepath.Join(s.dir, baseDir)))
		_ = os.Remove(s.dir) // unless a fork is being made
		s.mu.Lock()
		s.repo, s.givenUp = nil, nil
		s.mu.Unlock()
		s.fault(what, err)
		if err == nil {
			s.tell(v, func(r *state.VolumeSetReport) { r.Copies, r.Deleted = nil, true })
			<-ctx.Done() // the node may be chosen again, and retired again, in this epoch
			s.tell(v, func(r *state.VolumeSetReport) { r.Deleted = false })
		}
		return err
	}, func(err error) {
		if time.Since(began) > handOnTime {
			s.fault(what, err)
		}
	})
}

// handedOn returns an error while a keeper that is up has yet to fetch one of this node's snapshots. If no keeper is
// up, the holder counts instead. No node can fetch a damaged snapshot, so those do not count; whole caches which
// snapshots are intact.
func (s *set) handedOn(ctx context.Context, whole map[string]bool) error {
	v, _ := s.view()
	if v.ID != "" && len(v.Volumes) == 0 {
		return nil
	}
	own, err := s.repository().Snapshots(ctx)
	keep, invalid := retention(v, v.Policy.Keep)
	if err := cmp.Or(err, invalid); err != nil || len(own) == 0 {
		return err
	}
	for _, node := range slices.Concat([]string{v.Holder}, s.n.up(v.Keepers)) {
		_, has, err := s.n.list(ctx, node, s.id)
		if err != nil {
			return reason.Errorf("ask %s for its own: %w", s.n.name(node), err)
		}
		if behind(has, own) {
			return reason.Errorf("%s has no newer one yet", s.n.name(node))
		}
		if node == v.Holder && len(s.n.up(v.Keepers)) > 0 {
			continue // it fetches them from the keepers, if it has the space
		}
		for _, h := range keep.Wants(has, own) {
			if _, checked := whole[h.ID]; !checked {
				err := snapshot.Restore(ctx, s.repository(), h.ID, nil, snapshot.NewEncoder(io.Discard))
				whole[h.ID] = !errors.Is(err, snapshot.ErrDamaged)
			}
			if whole[h.ID] {
				return reason.Errorf("%s has not fetched snapshot %s yet", s.n.name(node), h.ID)
			}
		}
	}
	return nil
}
