package volume

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/state"
)

// Between snapshots, the holder reads PostgreSQL's WAL into its repository (wal_follow.go), and sends it to each place
// that has a snapshot of the same run (wal_send.go). A run is the WAL that was read from one start of the server
// without a gap, in numbered chunks. This file has the state that those jobs share with the job that takes the
// snapshots.

const (
	// walSnapshotEvery is the time between snapshots while the WAL covers everything, unless a label sets it.
	walSnapshotEvery = time.Hour
	// A snapshot is also due after this much WAL, which keeps a replay within seconds. The size is that of PostgreSQL's
	// own limit for a recovery, the default of max_wal_size.
	maxReplayBytes, maxReplayRecords = 1 << 30, 10_000_000
	// pausesAhead is how many pauses' worth of rest the writers may still be owed when a run gets its first snapshot.
	pausesAhead = 3
	// positionTime is how long a snapshot waits for the position of the WAL.
	positionTime = 30 * time.Second
)

// walSnapshotGap is the least time before a snapshot that the WAL asks for. Tests shorten it.
var walSnapshotGap = 3 * time.Second

// walRun is how far the holder has read a run.
type walRun struct {
	// WALStart.Index is the index of the next chunk. written is the index after the last chunk with data.
	snapshot.WALStart
	written int64
	// read is the time of the last chunk.
	read           time.Time
	bytes, records int64
	ended          bool
}

func (r walRun) live() bool { return r.Run != "" && !r.ended }

// walState is a holder's knowledge of the WAL of a set.
type walState struct {
	// asks carries requests to the job that follows the WAL. It reads once more, and closes the channel that it
	// received.
	asks chan chan struct{}

	mu      sync.Mutex
	changed chan struct{} // closed and replaced after each read, and when a place gets a snapshot
	// postgres is what the last snapshot has found of PostgreSQL. looked is set once a snapshot has searched for it.
	postgres *snapshot.Postgres
	looked   bool
	// run is the latest run, and former the one before it.
	run, former walRun
	// base is the run as it was at the newest snapshot, or zero if no run continues that snapshot. taken is when the
	// snapshot was complete.
	base  walRun
	taken time.Time
	// tried is the run as it was before the last attempt at a snapshot, which has ended at attempted.
	tried     walRun
	attempted time.Time
	// rested is when the rest that the writers are owed for all their pauses ends.
	rested time.Time
	places map[string]walPlace
	// refusing has the places that are up, but do not take the WAL.
	refusing map[string]bool
}

func newWALState() *walState {
	return &walState{
		asks: make(chan chan struct{}), changed: make(chan struct{}), places: map[string]walPlace{},
		refusing: map[string]bool{},
	}
}

// update calls change with the lock, and wakes all that wait.
func (w *walState) update(change func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change()
	close(w.changed)
	w.changed = make(chan struct{})
}

// changes returns a channel that is closed by the next update.
func (w *walState) changes() <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.changed
}

// position returns the run as it is after a read that begins now.
func (w *walState) position(ctx context.Context) walRun {
	ctx, cancel := context.WithTimeout(ctx, positionTime)
	defer cancel()
	done := make(chan struct{})
	select {
	case w.asks <- done:
	case <-ctx.Done():
		return walRun{}
	}
	select {
	case <-done:
	case <-ctx.Done():
		return walRun{}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.run
}

// walTie ties one snapshot to the run during which it is taken.
type walTie struct {
	*set
	found *snapshot.Postgres
	run   walRun
}

// followsWAL reports whether a holder runs the jobs for the WAL.
func followsWAL(v *state.VolumeSet) bool {
	return v.Policy.WAL != state.WALOff && v.Policy.Active() && v.Open()
}

// beforePause records what the snapshot has found of PostgreSQL so far, and the WAL's current position, which the
// snapshot is certain to include.
func (t *walTie) beforePause(ctx context.Context, found snapshot.Postgres) {
	if v, _ := t.view(); !followsWAL(v) {
		return
	}
	t.found, t.run = nil, walRun{}
	if len(found.Dirs) > 0 {
		t.found = &found
	}
	t.wal.update(func() { t.wal.postgres, t.wal.looked = t.found, true })
	if t.found != nil {
		t.run = t.wal.position(ctx)
	}
}

// mark completes the header after the pause. It ties the snapshot to the run only if the run has outlasted the pause.
// Otherwise the files could be another database's.
func (t *walTie) mark(ctx context.Context, h *snapshot.Header) {
	h.Postgres = t.found
	if !t.run.live() {
		return
	}
	if now := t.wal.position(ctx); now.live() && now.Run == t.run.Run {
		h.WAL = &t.run.WALStart
	}
}

// committed records that the snapshot is the newest.
func (t *walTie) committed(h snapshot.Header) {
	t.wal.update(func() {
		t.wal.base, t.wal.taken = walRun{}, time.Now()
		if h.WAL != nil {
			t.wal.base = t.run
		}
	})
}

// noteAttempt records the end of an attempt at a snapshot, which began with the WAL as in run.
func (w *walState) noteAttempt(run walRun, pause time.Duration) {
	w.update(func() {
		w.tried, w.attempted = run, time.Now()
		w.rested = w.attempted.Add(max(time.Until(w.rested), 0) + restPerPause*pause)
	})
}

// current returns the last run.
func (w *walState) current() walRun {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.run
}

// outgrows reports whether a snapshot that was taken at base is too old for the run: it belongs to another run, or its
// replay would take too long.
func (r walRun) outgrows(base walRun) bool {
	return r.Run != base.Run || r.bytes-base.bytes > maxReplayBytes || r.records-base.records > maxReplayRecords
}

// needsSnapshot reports whether the WAL calls for an unscheduled snapshot: to find the database, to begin a run, or to
// shorten its replay. If that snapshot fails, the next attempt is the scheduled one.
func (w *walState) needsSnapshot(v *state.VolumeSet) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.looked {
		return v.Policy.WAL == state.WALOn && w.attempted.IsZero()
	}
	if !w.run.live() || !w.run.outgrows(w.base) || !w.run.outgrows(w.tried) {
		return false
	}
	// Until a run has a snapshot, its commits are in no copy. So the writers' rest delays that snapshot only if the
	// server keeps restarting.
	var ahead time.Duration
	if w.run.Run != w.base.Run {
		ahead = pausesAhead * restPerPause * v.Status.Pause
	}
	return time.Since(w.attempted) >= walSnapshotGap && time.Until(w.rested) <= ahead
}

// otherVolumes returns the volumes that tasks write to, except the database's.
func otherVolumes(v *state.VolumeSet, found *snapshot.Postgres) []string {
	others := slices.DeleteFunc(slices.Clone(v.Volumes),
		func(name string) bool { return slices.Contains(v.Passive, name) })
	for _, dir := range found.Dirs {
		if i := slices.Index(others, (&snapshot.Entry{Path: dir}).Volume()); i >= 0 {
			return slices.Delete(others, i, i+1)
		}
	}
	return others
}

// replacesSnapshot reports whether a scheduled snapshot can wait, because the WAL has all changes.
func (w *walState) replacesSnapshot(v *state.VolumeSet) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	alone := w.postgres != nil && w.postgres.Other == "" && len(otherVolumes(v, w.postgres)) == 0
	covered := w.run.live() && !w.run.outgrows(w.base) && len(w.refusing) == 0
	walHasAll := alone && covered
	return v.Policy.AutoEvery && walHasAll && time.Since(w.taken) < walSnapshotEvery
}
