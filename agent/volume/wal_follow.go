package volume

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/volume/disk"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// walEvery is how often the WAL is read. Tests shorten it.
var walEvery = time.Second

// walIdleEvery is how often a run records that there is no new WAL, so that a copy knows how old it is.
const walIdleEvery = 10 * time.Second

// maxClockStep is how far the clock may be set back within a run. The times of a run never go back, so after a larger
// correction only a new run gets the right ones.
const maxClockStep = time.Minute

// walBackoff is for a WAL that cannot be followed. Each attempt starts a container.
var walBackoff = ctxtime.Backoff{First: minRetry, Max: 10 * time.Minute}

// WALReader reads PostgreSQL's WAL (disk.WALReader).
type WALReader interface {
	Read(ctx context.Context, dirs []string) (disk.WALBatch, error)
	Close()
}

// walFollower is the job that reads the WAL into the holder's repository.
type walFollower struct {
	*set
	v      *state.VolumeSet
	reader WALReader // nil unless tasks write to a database that may be followed
	run    walRun
	// failure is why the last attempts have failed. The next one is made at retryAt.
	failure  error
	failures int
	retryAt  time.Time
	// followed and why are HolderStatus.WAL and NoWAL, as last reported.
	followed, why string
}

// followWAL reads the WAL each second, and whenever a snapshot asks for its position.
func (s *set) followWAL(ctx context.Context, v *state.VolumeSet) {
	f := &walFollower{set: s, v: v}
	defer f.tellStatus(nil)
	defer f.close()
	if h, _, _ := s.newest(ctx); h.Postgres != nil {
		found := *h.Postgres
		found.Empty = v.Volumes // no WAL is sent before a new snapshot, which looks at them
		s.wal.update(func() {
			if !s.wal.looked {
				s.wal.postgres, s.wal.looked = &found, true
			}
		})
	}
	var asked chan struct{}
	for ctx.Err() == nil {
		_, changed := s.view()
		more, why := f.step(ctx)
		if ctx.Err() != nil {
			return
		}
		f.tellStatus(why)
		if asked != nil {
			close(asked)
			asked = nil
		}
		next := time.After(walEvery)
		if more {
			next = time.After(0)
		} else if f.reader == nil && f.failure == nil {
			next = nil
		}
		select {
		case <-ctx.Done():
		case asked = <-s.wal.asks:
		case <-changed:
		case <-next:
		}
	}
}

// step reads one batch, if that is due. why is the reason for which the database's WAL is not followed.
func (f *walFollower) step(ctx context.Context) (more bool, why error) {
	dirs, why := f.directories()
	if len(dirs) == 0 {
		f.close()
		f.failure, f.failures = nil, 0
		return false, why
	}
	now, _ := f.lull()
	if now != writing && f.reader == nil {
		f.failure, f.failures = nil, 0
		return false, nil
	}
	if f.failure != nil && time.Now().Before(f.retryAt) {
		return false, f.failure
	}
	more, f.failure = f.read(ctx, dirs)
	if f.failure != nil {
		f.retryAt = time.Now().Add(walBackoff.Pause(f.failures))
		f.failures++
	} else if f.run.live() {
		f.failures = 0
	}
	isDrained := now != writing && !more
	if f.failure != nil || isDrained { // the copier would keep the volume from being removed
		f.close()
	}
	return more, f.failure
}

// directories returns the data directories whose WAL is to be followed. If there are none, the error may tell users
// why.
func (f *walFollower) directories() ([]string, error) {
	f.wal.mu.Lock()
	found, looked := f.wal.postgres, f.wal.looked
	f.wal.mu.Unlock()
	const optIn = "which would be older than the database after a failover; to accept that, set " +
		state.LabelVolumeWAL + "=true"
	asked := f.v.Policy.WAL == state.WALOn
	switch {
	case found == nil && looked && asked:
		return nil, reason.Errorf("the last snapshot has found no data directory of PostgreSQL")
	case found == nil:
		return nil, nil
	case asked:
		return found.Dirs, nil
	}
	// An empty volume still gets its scheduled snapshots, which find its first file.
	current, _ := f.view()
	others := slices.DeleteFunc(otherVolumes(current, found),
		func(name string) bool { return slices.Contains(found.Empty, name) })
	switch {
	case len(others) > 0:
		why := reason.Sprintf("the set has other volumes, such as %s, %s", others[0], optIn)
		return nil, why.As(reason.OtherData).Err()
	case found.Other != "":
		file := reason.Private(fmt.Sprintf("%.100q", found.Other))
		why := reason.Sprintf("the volume has other files, such as %s, %s", file, optIn)
		return nil, why.As(reason.OtherData).Err()
	}
	return found.Dirs, nil
}

// read stores the next batch.
func (f *walFollower) read(ctx context.Context, dirs []string) (more bool, err error) {
	if f.run.live() && time.Until(f.run.read) > maxClockStep {
		f.close()
	}
	if f.reader == nil {
		if f.reader, err = f.disk(f.v).OpenWAL(ctx, f.v.Volumes); err != nil {
			return false, err
		}
	}
	b, err := f.reader.Read(ctx, dirs)
	if err != nil {
		return false, err
	}
	if b.Start == nil || b.Begins {
		f.end()
	}
	if b.Ended != "" {
		f.log.Info("the WAL of PostgreSQL resumes with the next snapshot", "volumes", f.v.Volumes, "err", b.Ended)
	}
	if b.Start == nil {
		return false, nil
	}
	run := f.run
	if b.Begins {
		run = walRun{WALStart: *b.Start}
		run.Run = snapshot.NewRun()
	}
	// A chunk's time is later than each of its commits, and never goes back.
	if now := time.Now().Round(0); len(b.Data) > 0 || now.Sub(run.read).Abs() >= walIdleEvery {
		if now.After(run.read) {
			run.read = now
		}
		if run.Index, err = f.repository().AppendWAL(ctx, run.Run, run.Index, run.read, b.LSN, b.Data); err != nil {
			return false, err
		}
	}
	if len(b.Data) > 0 {
		run.written = run.Index
		run.bytes += int64(len(b.Data))
		run.records += int64(b.Records)
	}
	f.publish(run)
	return b.More, nil
}

func (f *walFollower) publish(run walRun) {
	f.run = run
	f.wal.update(func() {
		if f.wal.run.Run != run.Run {
			f.wal.former = f.wal.run
		}
		f.wal.run = run
	})
}

// end ends the run.
func (f *walFollower) end() {
	if run := f.run; run.live() {
		run.ended = true
		f.publish(run)
	}
}

func (f *walFollower) close() {
	f.end()
	if f.reader != nil {
		f.reader.Close()
		f.reader = nil
	}
}

// tellStatus tells the leader which volume is followed, or why none is.
func (f *walFollower) tellStatus(why error) {
	volume := ""
	if f.run.live() {
		volume = (&snapshot.Entry{Path: f.run.Dir}).Volume()
	}
	if f.followed == volume && f.why == errorText(why) {
		return
	}
	f.followed, f.why = volume, errorText(why)
	f.tell(f.v, func(r *state.VolumeSetReport) {
		r.Status.WAL = f.followed
		setError(r, &r.Status.NoWAL, why)
	})
	if why != nil {
		f.log.Info("the WAL of PostgreSQL is not replicated", "volumes", f.v.Volumes, "err", why)
	}
}
