package volume

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// Tests shorten these.
var (
	// walOffSiteEvery is the least time between two batches for an off-site store, which charges for each.
	walOffSiteEvery = time.Minute
	// walLate is how long WAL may wait, beyond walOffSiteEvery off-site, while a place still counts as following.
	walLate = 30 * time.Second
)

// walReportEvery is how often the leader is told the progress of a place that lags behind the WAL.
const walReportEvery = time.Minute

// walRetry is short, because commits are at stake.
var walRetry = ctxtime.Backoff{First: minRetry / 4, Max: 5 * minRetry}

// walCopy is the part of a state.VolumeCopy that is about the WAL.
type walCopy struct {
	following bool
	upTo      time.Time
}

// walSender gives the WAL to one place: a keeper, or state.OffSite.
type walSender struct {
	sender
	name string // of the place
	// run is being sent, and next is the index of the chunk that the place lacks. The last one was read at upTo.
	run  string
	next int64
	// joined is the index at which this sender has begun with the run.
	joined int64
	upTo   time.Time
	// caughtUp is when the place last had everything, and sent when it last got something.
	caughtUp, sent time.Time
	// behind is since when the place has lacked more than the latest WAL, or zero. warned is set while it has a fault.
	behind time.Time
	warned bool
	// reviewed is the value of walPlace.reviews at the last complete review.
	reviewed int
	// refills is set until a store that has lost data has all WAL since its new snapshot.
	refills bool
}

var (
	errStalled = reason.Errorf("it waits for a newer snapshot, because it cannot continue the WAL that it has")
	errUnbegun = reason.Errorf("it waits for the first snapshot since the database has started")
	errBehind  = reason.Errorf("it has fallen behind, and is catching up")
)

func (s *set) newWALSender(v *state.VolumeSet, place string) *walSender {
	return &walSender{set: s, v: v, place: place, name: s.n.name(place)}
}

// sendWAL sends the chunks of each run to a place, once that has a snapshot of the run.
func (s *set) sendWAL(ctx context.Context, v *state.VolumeSet, place string) {
	to := s.newWALSender(v, place)
	to.upTo = s.earlierWAL(ctx, v.ConfirmedCopy(place))
	to.refills = v.MayBeLost(place)
	defer to.setFault(nil, nil)
	defer s.wal.changePlace(place, func(p *walPlace) { p.unsent, p.stalled = snapshot.WALStart{}, false })
	defer func() { s.tellWAL(v, place, walCopy{upTo: to.upTo}) }()
	for failures := 0; ctx.Err() == nil; {
		changed := s.wal.changes()
		again, err := to.watchedStep(ctx)
		if ctx.Err() != nil {
			return
		}
		missesUpload := err != nil && place == state.OffSite // the next attempt is a whole interval away
		s.tellWAL(v, place, walCopy{to.follows() && !missesUpload, to.upTo})
		to.noteError(err)
		if err != nil && !errors.Is(err, errStalled) { // the end of a stall is a change
			_ = ctxtime.Sleep(ctx, max(walRetry.Pause(failures), to.interval()))
			failures++
			continue
		}
		failures = 0
		if !again {
			to.tellUploaded()
			select {
			case <-ctx.Done():
			case <-changed:
			}
		}
	}
}

// watchedStep is step, but reports that the off-site store no longer follows as soon as a request hangs for walLate.
func (to *walSender) watchedStep(ctx context.Context) (again bool, err error) {
	if to.place == state.OffSite {
		uploaded := walCopy{upTo: to.upTo}
		defer start(ctx, func(ctx context.Context) {
			if ctxtime.Sleep(ctx, walLate) == nil {
				to.tellWAL(to.v, to.place, uploaded)
			}
		})()
	}
	return to.step(ctx)
}

// noteError turns a step's error into a fault, which stays until the place has caught up. A place that lags without an
// error gets one, too. noteError allows each walLate, and ignores a keeper that is down, which copyTo reports.
func (to *walSender) noteError(err error) {
	run, p := to.wal.current(), to.wal.place(to.place)
	v, _ := to.view()
	copied := v.Copy(to.place)
	isLate := time.Since(to.caughtUp) >= to.interval()+walLate
	missesRun := run.live() && run.Run != to.run && copied.Snapshot != "" // a first copy may take hours
	if !isLate && !missesRun && p.reviews == to.reviewed {
		to.behind, to.warned = time.Time{}, false
	} else if to.behind.IsZero() {
		to.behind = time.Now()
	}
	var refusal, lag error
	if time.Since(to.caughtUp) >= walLate {
		refusal = err
	}
	if !to.behind.IsZero() && (to.warned || isLate || time.Since(to.behind) >= to.interval()+walLate) {
		lag, to.warned = err, true
		if err == nil && copied.Err == "" { // else copyTo names the cause
			lag = errBehind
			if missesRun && !isLate {
				lag = errUnbegun
			}
		}
	}
	if to.n.isKeeperDown(to.place) {
		refusal, lag = nil, nil
	}
	to.setFault(refusal, lag)
}

func (to *walSender) setFault(refusal, lag error) {
	to.fault("send the WAL to "+to.name, cmp.Or(refusal, lag))
	to.wal.mu.Lock()
	defer to.wal.mu.Unlock()
	delete(to.wal.refusing, to.place)
	if refusal != nil {
		to.wal.refusing[to.place] = true
	}
}

// earlierWAL returns how far a copy had got before the job began, which may be before this node's restart.
func (s *set) earlierWAL(ctx context.Context, c state.VolumeCopy) time.Time {
	h, _, _ := s.newest(ctx) // other jobs report the errors of the repository
	if wal, err := snapshot.OpenWAL(ctx, s.repository(), []snapshot.Header{h}); err == nil && c.Following {
		if reach, _ := wal.Reach(ctx, &h, time.Time{}); reach.Time.After(c.WAL) {
			return reach.Time
		}
	}
	return c.WAL
}

// interval returns the least time between two batches for a place that has caught up.
func (to *walSender) interval() time.Duration {
	if to.place != state.OffSite {
		return 0
	}
	return walOffSiteEvery
}

// state returns the run that is being sent, if the holder still knows it, and where the place's last snapshot begins.
func (to *walSender) state() (run walRun, start *snapshot.WALStart) {
	to.wal.mu.Lock()
	defer to.wal.mu.Unlock()
	for _, known := range []walRun{to.wal.former, to.wal.run} {
		if known.Run == to.run {
			run = known
		}
	}
	return run, to.wal.places[to.place].start
}

// step sends a batch if one is due, and reports whether another step should follow at once.
func (to *walSender) step(ctx context.Context) (again bool, err error) {
	run, start := to.state()
	wanted := run.Index
	if to.place == state.OffSite && run.live() { // an idle database makes no requests
		wanted = run.written
	}
	if to.next >= wanted {
		to.caughtUp = time.Now()
		to.refills = to.refills && to.run == ""
		if start == nil || start.Run == to.run {
			return to.review(ctx)
		}
		to.joined = start.Index
		to.advance(start.Run, start.Index)
		return true, nil
	}
	wasComplete := !to.caughtUp.Before(to.sent)
	if run.live() && wasComplete && time.Since(to.sent) < to.interval() {
		return to.review(ctx)
	}
	b, err := to.repository().WALFrom(ctx, to.run, to.next)
	if err == nil {
		err = to.push(ctx, b)
	}
	if errors.Is(err, snapshot.ErrNotFound) { // one side has pruned it: resume at a later snapshot
		hasLaterSnapshot := start != nil && (start.Run != to.run || start.Index > to.next)
		if !hasLaterSnapshot {
			to.wal.noteStall(to.place)
			return false, errStalled
		}
		to.joined = start.Index
		to.advance(start.Run, start.Index)
		return true, nil
	} else if err != nil {
		return false, err
	}
	to.advance(to.run, b.End().Index)
	to.upTo = b.End().Time
	to.sent = time.Now()
	if to.next >= wanted {
		to.caughtUp = to.sent
	}
	return true, nil
}

// advance records the next chunk to send, which retention then leaves.
func (to *walSender) advance(run string, next int64) {
	to.run, to.next = run, next
	to.wal.changePlace(to.place, func(p *walPlace) { p.unsent = snapshot.WALStart{Run: run, Index: next} })
}

func (to *walSender) push(ctx context.Context, b snapshot.WALBatch) error {
	if to.place == state.OffSite {
		if err := to.open(ctx); err != nil {
			return err
		}

		switch err := to.confirm(ctx); { // WAL is of no use without its snapshot
		case errors.Is(err, snapshot.ErrLost):
			wakeup.Send(to.doubts)
		case errors.Is(err, snapshot.ErrStalled):
			return err
		}
		return to.store.PushWAL(ctx, b)
	}
	keeper, err := to.n.remote(to.place, to.id)
	if err != nil {
		return err
	}
	return keeper.PushWAL(ctx, b)
}

// follows reports whether the place gets the WAL as it is written.
func (to *walSender) follows() bool {
	run, _ := to.state()
	return run.live() && !to.refills && time.Since(to.caughtUp) < to.interval()+walLate
}

// tellUploaded reports where the WAL ends off-site after a round of uploads, so about once a minute. Only by that can
// `backup --verify` tell that the last object is gone.
func (to *walSender) tellUploaded() {
	to.mu.Lock()
	told := to.walCopies[to.place]
	to.mu.Unlock()
	if to.place == state.OffSite && told.following && to.upTo.After(told.upTo) {
		to.recordWAL(to.v, to.place, walCopy{following: true, upTo: to.upTo})
	}
}

// tellWAL reports whether a place follows the WAL, and how far it has got. Small changes are held back, because each
// report is a write to the store.
func (s *set) tellWAL(v *state.VolumeSet, place string, now walCopy) {
	s.mu.Lock()
	was := s.walCopies[place]
	s.mu.Unlock()
	if now.following == was.following && (now.following || now.upTo.Sub(was.upTo) < walReportEvery) {
		return
	}
	s.recordWAL(v, place, now)
}

func (s *set) recordWAL(v *state.VolumeSet, place string, now walCopy) {
	s.tell(v, func(r *state.VolumeSetReport) {
		s.walCopies[place] = now
		if i := slices.IndexFunc(r.Copies, func(c state.VolumeCopy) bool { return c.Node == place }); i >= 0 {
			r.Copies[i].Following, r.Copies[i].WAL = now.following, now.upTo
		}
	})
}
