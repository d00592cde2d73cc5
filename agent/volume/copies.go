package volume

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/volume/disk"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// The subdirectories of a set's directory: its snapshots, and the holder's list of the files in the last snapshot.
const repoDir, baseDir = "repository", "base"

// startTime is how long a new holder's first snapshot waits at most for its tasks to start.
const startTime = 15 * time.Second

// The names of the faults that prune finds.
const (
	checkOwn     = "maintain its snapshots"
	checkOffSite = "maintain the off-site snapshots"
)

// repository returns the node's own repository of the set.
func (s *set) repository() *snapshot.Repository {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.repo == nil {
		s.repo = snapshot.OpenDir(filepath.Join(s.dir, repoDir), s.id)
	}
	return s.repo
}

// noteStored wakes the jobs that wait for a snapshot.
func (s *set) noteStored() {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.stored)
	s.stored = make(chan struct{})
}

// newest returns the node's newest snapshot, without an ID if there is none, and a channel that is closed when the next
// snapshot is stored.
func (s *set) newest(ctx context.Context) (h snapshot.Header, next <-chan struct{}, err error) {
	s.mu.Lock()
	next = s.stored
	s.mu.Unlock()
	headers, err := s.repository().Snapshots(ctx)
	if len(headers) > 0 {
		h = headers[0]
	}
	return h, next, err
}

// tellCopy reports the newest snapshot in a place.
func (s *set) tellCopy(v *state.VolumeSet, c state.VolumeCopy) {
	s.tell(v, func(r *state.VolumeSetReport) { s.noteCopyLocked(r, c) })
}

// tellCopyError reports why a place has no newer snapshot.
func (s *set) tellCopyError(v *state.VolumeSet, place string, err error) {
	s.tell(v, func(r *state.VolumeSetReport) {
		s.noteCopyLocked(r, state.VolumeCopy{Node: place, Err: err.Error()})
		r.SetReasons(reason.FromError(err))
	})
}

// noteCopyLocked writes a copy into the report. If c names no snapshot, it only updates the place's error.
func (s *set) noteCopyLocked(r *state.VolumeSetReport, c state.VolumeCopy) {
	c.Following, c.WAL = s.walCopies[c.Node].following, s.walCopies[c.Node].upTo
	noteGaps(&c, s.gaps[c.Node])
	switch i := slices.IndexFunc(r.Copies, func(o state.VolumeCopy) bool { return o.Node == c.Node }); {
	case i < 0:
		r.Copies = append(r.Copies, c)
	case c.Snapshot == "":
		r.Copies[i].Err = c.Err
	default:
		r.Copies[i] = c
	}
}

func copyOf(place string, h snapshot.Header) state.VolumeCopy {
	return state.VolumeCopy{Node: place, Snapshot: h.ID, Taken: h.Time}
}

// tellLater reports that this node has snapshots of an epoch which a recovered store has forgotten.
func (s *set) tellLater(ctx context.Context, v *state.VolumeSet) {
	if h, _, _ := s.newest(ctx); h.Epoch > v.Epoch { // the jobs that use the repository report its errors
		s.tell(v, func(r *state.VolumeSetReport) { r.Later = h.Epoch })
	}
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// tellFailure reports why the holder has no newer snapshot, and logs a reason that is new.
func (s *set) tellFailure(v *state.VolumeSet, err error) {
	was := ""
	s.tell(v, func(r *state.VolumeSetReport) {
		was = r.Status.Err
		setError(r, &r.Status.Err, err)
		r.Status.OverBudget = errors.Is(err, disk.ErrBudget)
	})
	if err != nil && err.Error() != was {
		s.log.Warn("take a snapshot", "volumes", v.Volumes, "err", err)
	}
}

// takeSnapshots takes the holder's snapshots on time and on request, and applies the retention.
func (s *set) takeSnapshots(ctx context.Context, v *state.VolumeSet) {
	defer s.fault(checkOwn, nil)
	every := v.Policy.Every
	var wait time.Duration
	var pace *pace
	s.tell(v, func(r *state.VolumeSetReport) { pace = newPace(v.Policy, *r.Status) })
	if h, _, _ := s.newest(ctx); h.Epoch == v.Epoch && hasAll(&h, v.Volumes) {
		interval := pace.interval(every)
		wait = min(interval, time.Until(h.Time.Add(interval))) // the clock may have been set back
		s.tellCopy(v, copyOf(v.Holder, h))
	} else if v.Epoch > 1 {
		s.awaitStart(ctx, v)
	} else {
		s.awaitWriters(ctx, v)
	}
	due := time.Now().Add(wait)
	var a attempt
	for s.awaitTurn(ctx, v, time.Until(due), a.began) == nil {
		if err := s.closeRest(ctx, v); err != nil && ctx.Err() == nil { // `status` names the gap
			s.log.Warn("record until when the database was stopped", "volumes", v.Volumes, "err", err)
		}
		a = attempt{began: time.Now()}
		s.paused = 0
		err := s.takeNext(ctx, v)
		if ctx.Err() != nil {
			return
		}
		a.ended, a.pause, a.err = time.Now(), s.paused, err
		due = a.ended.Add(pace.next(every, a))
		s.tell(v, func(r *state.VolumeSetReport) { pace.report(r.Status) })
		if postponed(err) {
			_ = ctxtime.Sleep(ctx, min(every, minRetry))
			continue
		}
		s.tellFailure(v, err)
		if errors.Is(err, syscall.ENOSPC) || s.repository().Tight() {
			s.shed(ctx, v)
		}
		s.prune(ctx) // after a failure, too: the disk may be full
	}
}

// setReason records why a snapshot is taken.
func setReason(h *snapshot.Header, why reason.Message) {
	h.Reason = why.String()
	h.Reasons = reason.TableOf(why)
}

// takeNext takes a snapshot, for the first open request if there is one, and reports the outcome.
func (s *set) takeNext(ctx context.Context, v *state.VolumeSet) error {
	lull, _ := s.lull()
	request := s.request()
	run := s.wal.current()
	h, err := s.takeSnapshot(ctx, v, func(h *snapshot.Header) {
		if request.ID != "" && request.ID == s.request().ID { // else the change that waited for it has begun
			why := reason.Public(request.Reason)
			if request.Service != "" {
				why = why.As(reason.BeforeChange)
			} else if request.AfterHooks {
				why = why.As(reason.AfterHooks)
			}
			setReason(h, why)
			h.Kept = request.Service == "" && !request.AfterHooks
		}
	})
	if ctx.Err() != nil {
		if err == nil {
			s.noteStored() // the senders may outlive this job, and its successor waits for a whole interval
		}
		return err
	}
	if current, _ := s.view(); followsWAL(current) && !postponed(err) {
		s.wal.noteAttempt(run, s.paused)
	}
	s.tell(v, func(r *state.VolumeSetReport) {
		s.taken = taken{outcome{h.ID, err}, v.Epoch, lull}
		s.noteFinalLocked(v, r.Status)
		if request.ID != "" && !postponed(err) {
			answer := state.SnapshotAnswer{ID: request.ID, Snapshot: h.ID, Taken: h.Time, Err: errorText(err)}
			r.Answers = append(r.Answers[max(0, len(r.Answers)+1-state.MaxSnapshotRequests):], answer)
			r.SetReasons(reason.FromError(err))
		}
	})
	if err == nil {
		s.noteStored()
		s.tellCopy(v, copyOf(v.Holder, h))
	}
	return err
}

// request returns the first request that this node has not answered. It has no ID if there is none.
func (s *set) request() state.SnapshotRequest {
	v, _ := s.view()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, q := range v.Requests {
		answered := slices.ContainsFunc(s.report.Answers, func(a state.SnapshotAnswer) bool { return a.ID == q.ID })
		if q.Pending() && !answered {
			return q
		}
	}
	return state.SnapshotRequest{}
}

// awaitWriters delays a set's first snapshot until its tasks have been healthy for a moment, but by one interval at
// most. That snapshot is kept for its whole day, and should not show half of a database's initialisation.
func (s *set) awaitWriters(ctx context.Context, v *state.VolumeSet) {
	starting := func(t state.AssignedTask) bool {
		since := s.n.cfg.RunningSince(t.Task.ID)
		return isLive(t) && (since.IsZero() || time.Since(since) < startTime)
	}
	began := time.Now()
	for time.Since(began) < v.Policy.Every && slices.ContainsFunc(s.tasks(v), starting) {
		if now, _ := s.lull(); now != writing || s.request().ID != "" {
			return
		}
		if ctxtime.Sleep(ctx, min(lookEvery, v.Policy.Every)) != nil {
			return
		}
	}
}

func hasAll(h *snapshot.Header, volumes []string) bool {
	return !slices.ContainsFunc(volumes, func(name string) bool { return !h.Has(name) })
}

// takeSnapshot runs the commands that the services want before a snapshot, and takes one snapshot. mark may add to the
// header after all files were read.
func (s *set) takeSnapshot(
	ctx context.Context, v *state.VolumeSet, mark func(*snapshot.Header),
) (h snapshot.Header, err error) {
	parent := disk.Base(filepath.Join(s.dir, baseDir))
	a, _ := s.n.assignments()
	h = snapshot.Header{Epoch: v.Epoch, Node: a.Nodes[v.Holder].Hostname}
	volumes, err := s.disk(v).Describe(ctx, v.Volumes)
	if err != nil {
		return h, err
	}
	for _, x := range volumes {
		h.Volumes = append(h.Volumes, snapshot.Volume{Name: x.Name, Labels: x.Labels})
	}
	for _, u := range v.Users {
		h.Services = append(h.Services, u.Service)
		if u.Before != "" {
			if err := s.runBefore(ctx, v, u); err != nil {
				return h, reason.Errorf("the command %s of service %s: %w", state.LabelVolumeBefore, u.Service, err)
			}
		}
	}
	h.Services = slices.Compact(h.Services)
	stored, err := s.capture(ctx, v, h, parent, mark)
	if parent != "" && (errors.Is(err, snapshot.ErrNotFound) || errors.Is(err, snapshot.ErrDamaged)) {
		s.log.Warn("the last snapshot is of no use for the next: reading all files", "err", err)
		return s.capture(ctx, v, h, "", mark)
	}
	return stored, err
}

// runBefore runs a service's command in its running tasks. A command that fails may have left half a dump, so no
// snapshot is taken then. A command that hangs cannot be killed: it is reported and waited for, and no second one is
// started.
func (s *set) runBefore(ctx context.Context, v *state.VolumeSet, u state.VolumeUser) error {
	limit := max(v.Policy.Every, maxRetry)
	defer start(ctx, func(ctx context.Context) {
		if ctxtime.Sleep(ctx, limit) == nil {
			s.tellFailure(v, reason.Errorf("the command %s of service %s has not ended after %s",
				state.LabelVolumeBefore, u.Service, limit))
		}
	})()
	for _, t := range s.tasks(v) {
		inSlot := t.Task.ServiceName == u.Service && t.Task.Slot == u.Slot
		if !inSlot || t.Task.Hook || stops(t) {
			continue
		}
		if err := s.n.cfg.Exec(ctx, t.Task.ID, u.Before); err != nil {
			return err
		}
	}
	return nil
}

// capture stores the changes since parent as the snapshot h.
func (s *set) capture(
	ctx context.Context, v *state.VolumeSet, h snapshot.Header, parent string, mark func(*snapshot.Header),
) (snapshot.Header, error) {
	if err := s.n.checkCapture(ctx, v); err != nil {
		return h, err
	}

	w, err := s.repository().NewWriter(ctx, parent)
	if err != nil {
		return h, err
	}
	defer w.Close()
	base := filepath.Join(s.dir, baseDir)
	tie := &walTie{set: s}
	got, err := s.disk(v).Capture(ctx, disk.CaptureOptions{
		Volumes: v.Volumes, Dir: base, Parent: parent, Budget: v.Policy.Pause, Stretch: s.stretch(v),
		BeforePause: func(found snapshot.Postgres) { tie.beforePause(ctx, found) },
	}, w)
	s.paused += got.Pause
	if err != nil {
		return h, err
	}
	h.Time = got.Time
	tie.mark(ctx, &h)
	mark(&h)
	if h, err = w.Commit(h); err != nil {
		return h, err
	}
	tie.committed(h)
	s.tell(v, func(r *state.VolumeSetReport) {
		r.Status.Size = got.Size
		r.Status.Pause = cmp.Or(got.Pause, r.Status.Pause)
	})
	if err := disk.KeepBase(base, h.ID); err != nil {
		s.log.Warn("the next snapshot has to read more", "err", err)
	}
	return h, nil
}

// stretch returns what lets a snapshot's pause exceed its budget, or nil if the policy sets a fixed limit.
func (s *set) stretch(v *state.VolumeSet) *disk.Stretch {
	if !v.Policy.AutoPause {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return &disk.Stretch{Last: s.report.Status.Pause, Stopping: func() bool {
		_, nodeStops := s.lull()
		return nodeStops || slices.ContainsFunc(s.tasks(v), mustStop)
	}}
}

// openOffSite opens the set's repository in the off-site store.
func (s *set) openOffSite(ctx context.Context) (*snapshot.Repository, error) {
	return s.openGrant(s.n.cfg.OffSite(ctx, s.id))
}

// openGrant opens the set's repository with the result of Config.OffSite.
func (s *set) openGrant(grant []byte, err error) (*snapshot.Repository, error) {
	if err != nil {
		return nil, reason.Errorf("get the key of the off-site store: %w", err)
	}
	store, err := snapshot.OpenGrant(grant, s.id)
	if err != nil {
		return nil, reason.Errorf("open the off-site store: %w", err)
	}
	return store, nil
}

// keep is a keeper's job. It applies the retention, and reports its newest snapshot, because the holder may fail before
// it has reported the copy.
func (s *set) keep(ctx context.Context, v *state.VolumeSet) {
	defer s.fault(checkOwn, nil)
	for ctx.Err() == nil {
		h, next, _ := s.newest(ctx) // prune reports the same error
		if h.ID != "" {
			own := copyOf(s.n.cfg.NodeID, h)
			own.Stored = s.repository().Stored()
			s.tellCopy(v, own)
		}
		if now, _ := s.view(); now.Policy.Active() {
			s.prune(ctx)
		}
		select {
		case <-ctx.Done():
		case <-next:
		}
	}
}
