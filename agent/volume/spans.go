package volume

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/state"
)

// A walSender only follows the present run. What a place has missed before that is filled in afterwards: the holder and
// the keepers fetch it from each other, and the holder sends it off-site. The holder reports the gaps that remain.

// reviewEvery is the least time between two searches for gaps off-site while one run goes on. Listings cost money.
const reviewEvery = 30 * time.Minute

// minRest is the shortest rest after a snapshot that closeRest records. Tests shorten it.
var minRest = 10 * time.Second

// closeRest repeats the last snapshot of a stopped database, with the time at which it was started again. Otherwise the
// time since that snapshot, which may be an hour, would be a gap. It reads no volume.
func (s *set) closeRest(ctx context.Context, v *state.VolumeSet) error {
	s.n.mu.Lock()
	past := s.n.lulls.past[s.id]
	s.n.mu.Unlock()
	s.mu.Lock()
	last := s.taken
	s.mu.Unlock()
	if last.lull == writing || last.lull != past.lull || last.epoch != v.Epoch {
		return nil
	}
	h, _, err := s.newest(ctx)
	isStoppedDatabase := h.ID == last.snapshot && h.Postgres != nil && h.WAL == nil
	if err != nil || !isStoppedDatabase || past.ended.Sub(h.Time) < minRest {
		return err
	}
	w, err := s.repository().NewWriter(ctx, h.ID)
	if err != nil {
		return err
	}
	defer w.Close()
	if err := w.End(); err != nil {
		return err
	}
	_, err = w.Commit(snapshot.Header{
		Epoch: h.Epoch, Time: past.ended, Node: h.Node, Services: h.Services, Volumes: h.Volumes, Postgres: h.Postgres,
	})
	return err
}

// fetchWAL copies the WAL that this node's snapshots lack from a peer.
func (s *set) fetchWAL(ctx context.Context, src snapshot.Source, newest snapshot.Header) error {
	live := newest.WAL // the holder sends the rest
	if v, _ := s.view(); v.Holder == s.n.cfg.NodeID {
		live = &snapshot.WALStart{Run: s.wal.current().Run}
	}
	keep, err := s.retention()
	for more := true; more && err == nil; {
		more, err = snapshot.FillWAL(ctx, s.repository(), src, keep, live)
	}
	return err
}

// tellOwnGaps reports, on the holder, the times that none of the nodes can restore.
func (s *set) tellOwnGaps(ctx context.Context) error {
	v, _ := s.view()
	if v.Holder != s.n.cfg.NodeID {
		return nil
	}
	keep, invalid := s.retention()
	headers, err := s.repository().Snapshots(ctx)
	if err := cmp.Or(invalid, err); err != nil {
		return err
	}
	spans, err := snapshot.Spans(ctx, s.repository(), headers)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout) // the next snapshot waits
	defer cancel()
	for _, keeper := range s.n.up(v.Keepers) {
		if len(keep.Gaps(headers, spans)) == 0 {
			break
		}
		if src, has, err := s.n.list(ctx, keeper, s.id); err == nil { // copyTo reports a keeper that fails
			more, _ := snapshot.Spans(ctx, src, has)
			spans = append(spans, more...)
		}
	}
	s.tellGaps(v, v.Holder, keep.Gaps(headers, spans))
	return nil
}

// offSiteRetention returns the retention of the off-site store.
func offSiteRetention(v *state.VolumeSet) (snapshot.Retention, error) {
	return retention(v, cmp.Or(v.Policy.OffSiteKeep, v.Policy.Keep))
}

// review sends the off-site store some of the WAL that it has missed, if that is due, and reports whether there is
// more. At the end it reports the store's gaps.
func (to *walSender) review(ctx context.Context) (more bool, err error) {
	asked := to.wal.place(to.place).reviews
	if asked == to.reviewed {
		return false, nil
	}
	v, _ := to.view()
	keep, invalid := offSiteRetention(v)
	if err := cmp.Or(invalid, to.open(ctx)); err != nil {
		return false, err
	}
	live := &snapshot.WALStart{Run: to.run, Index: to.next}
	if more, err := snapshot.FillWAL(ctx, to.store, to.repository(), keep, live); more || err != nil {
		return err == nil, err
	}
	headers, err := to.store.Snapshots(ctx)
	if err != nil {
		return false, err
	}
	spans, err := snapshot.Spans(ctx, to.store, headers)
	if err != nil {
		return false, err
	}
	// The rest of the present run follows: within a minute, or with the next write of an idle database.
	headers = slices.DeleteFunc(headers, func(h snapshot.Header) bool {
		return h.Run() == to.run && h.WAL != nil && h.WAL.Index >= to.next && h.WAL.Index > to.joined
	})
	to.tellGaps(to.v, to.place, keep.Gaps(headers, spans))
	to.reviewed = asked
	return false, nil
}

// tellGaps reports the gaps of the off-site store, or, for the holder, those of all nodes.
func (s *set) tellGaps(v *state.VolumeSet, place string, gaps []snapshot.Span) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.report.Epoch != v.Epoch { // the jobs of another epoch still run
		return
	}
	s.gaps[place] = gaps
	if i := slices.IndexFunc(s.report.Copies, func(c state.VolumeCopy) bool { return c.Node == place }); i >= 0 {
		noteGaps(&s.report.Copies[i], gaps)
		wakeup.Send(s.dirty)
	}
}

func noteGaps(c *state.VolumeCopy, gaps []snapshot.Span) {
	var last snapshot.Span
	if len(gaps) > 0 {
		last = gaps[len(gaps)-1]
	}
	c.Gaps, c.GapFrom, c.GapTo = len(gaps), last.From, last.To
}
