package volume

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/agent/ctxtime"
	"github.com/meshswarm/meshswarm/agent/internal/disk"
	"github.com/meshswarm/meshswarm/internal/snapshot"
	"github.com/meshswarm/meshswarm/raft/state"
)

// In the directory of a set: its snapshots, and what the holder knows of its volumes at the last one.
const repoDir, baseDir = "repository", "base"

// startTime is left to the tasks on a new holder before its first snapshot, which reads everything.
const startTime = 15 * time.Second

// The names of the faults that prune finds.
const checkOwn, checkOutside = "maintain its snapshots", "maintain the snapshots outside"

// coverAll names the fault that covered finds.
const coverAll = "copy all files"

// covered returns an error if files that seem to be in a volume are not, because a task's image declares a VOLUME at a
// path inside it. They are then in no snapshot, and a move would delete them with their container.
func (s *set) covered(ctx context.Context, v *state.VolumeSet) error {
	hidden, err := s.n.cfg.Disk.Hiding(ctx, v.Volumes)
	if err != nil || len(hidden) == 0 {
		return err
	}
	h := hidden[0]
	return fmt.Errorf("the image of container %s declares %s as a VOLUME, so the files there are not in volume %s: "+
		"save them with `meshswarm service exec`, and mount the volume at %[2]s", h.Container, h.Path, h.Volume)
}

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

// newest returns the node's newest snapshot, without an ID if there is none, and a channel that is closed by the next.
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

// tellCopy reports the newest snapshot in a place, or, without an ID, only why there is no newer one.
func (s *set) tellCopy(v *state.VolumeSet, place string, h snapshot.Header, sent int64, err error) {
	s.tell(v, func(r *state.VolumeSetReport) {
		i := slices.IndexFunc(r.Copies, func(c state.VolumeCopy) bool { return c.Node == place })
		if i < 0 {
			i, r.Copies = len(r.Copies), append(r.Copies, state.VolumeCopy{Node: place})
		}
		if h.ID != "" {
			r.Copies[i] = state.VolumeCopy{Node: place, Snapshot: h.ID, Taken: h.Time, Sent: sent}
		}
		r.Copies[i].Err = errorText(err)
	})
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
		was, r.Status.Err, r.Status.OverBudget = r.Status.Err, errorText(err), errors.Is(err, disk.ErrBudget)
	})
	if err != nil && err.Error() != was {
		s.log.Warn("take a snapshot", "volumes", v.Volumes, "err", err)
	}
}

// takeSnapshots takes the holder's snapshots on time, and applies the retention.
func (s *set) takeSnapshots(ctx context.Context, v *state.VolumeSet) {
	defer s.fault(checkOwn, nil)
	defer s.fault(coverAll, nil)
	every, wait := v.Policy.Every, time.Duration(0)
	if h, _, _ := s.newest(ctx); h.Epoch == v.Epoch && hasAll(&h, v.Volumes) {
		wait = min(every, time.Until(h.Time.Add(every))) // the clock may have been set back
		s.tellCopy(v, v.Holder, h, 0, nil)
	} else if v.Epoch > 1 {
		wait = min(every, startTime)
	}
	for failures := 0; s.awaitTurn(ctx, v, wait) == nil; {
		began := time.Now()
		lull, _ := s.lull()
		h, err := s.takeSnapshot(ctx, v, disk.Base(filepath.Join(s.dir, baseDir)))
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			failures = 0
			s.noteStored()
			s.tellCopy(v, v.Holder, h, 0, nil)
		}
		s.tell(v, func(r *state.VolumeSetReport) {
			s.taken = taken{outcome{h.ID, err}, v.Epoch, lull}
			s.noteFinalLocked(v, r.Status)
		})
		if errors.Is(err, disk.ErrStarting) {
			wait = min(every, 2*minRetry)
			continue
		}
		s.fault(coverAll, s.covered(ctx, v))
		s.tellFailure(v, err)
		s.prune(ctx, checkOwn, s.repository()) // after a failure, too: the disk may be full
		// Writers that are paused for each snapshot get time between two, however long those take.
		wait = max(every-time.Since(began), every/10)
		if err != nil {
			wait, failures = min(wait, maxRetry<<min(failures, 10)), failures+1
		}
	}
}

func hasAll(h *snapshot.Header, volumes []string) bool {
	return !slices.ContainsFunc(volumes, func(name string) bool { return !h.Has(name) })
}

// takeSnapshot runs the services' commands, and takes one snapshot.
func (s *set) takeSnapshot(ctx context.Context, v *state.VolumeSet, parent string) (h snapshot.Header, err error) {
	a, _ := s.n.assignments()
	h = snapshot.Header{Epoch: v.Epoch, Node: a.Nodes[v.Holder].Hostname}
	volumes, err := s.n.cfg.Disk.Describe(ctx, v.Volumes)
	if err != nil {
		return h, err
	}
	for _, x := range volumes {
		h.Volumes = append(h.Volumes, snapshot.Volume{Name: x.Name, Labels: x.Labels})
	}
	for _, u := range v.Users {
		if h.Services = append(h.Services, u.Service); u.Before != "" {
			if err := s.runBefore(ctx, v, u); err != nil {
				return h, fmt.Errorf("the command %s of service %s: %w", state.LabelVolumeBefore, u.Service, err)
			}
		}
	}
	h.Services = slices.Compact(h.Services)
	stored, err := s.capture(ctx, v, h, parent)
	if parent != "" && (errors.Is(err, snapshot.ErrNotFound) || errors.Is(err, snapshot.ErrDamaged)) {
		s.log.Warn("the last snapshot is of no use for the next: reading all files", "err", err)
		return s.capture(ctx, v, h, "")
	}
	return stored, err
}

// runBefore runs a service's command in its running tasks. A command that fails may have left half a dump, so there is
// no snapshot then. One that hangs cannot be ended: it is reported and waited for, and no second one is started.
func (s *set) runBefore(ctx context.Context, v *state.VolumeSet, u state.VolumeUser) error {
	limit := max(v.Policy.Every, maxRetry)
	defer start(ctx, func(ctx context.Context) {
		if ctxtime.Sleep(ctx, limit) == nil {
			s.tellFailure(v, fmt.Errorf("the command %s of service %s has not ended after %s",
				state.LabelVolumeBefore, u.Service, limit))
		}
	})()
	for _, t := range s.tasks(v) {
		if t.Task.ServiceName == u.Service && t.Task.Slot == u.Slot && !t.Task.Hook && !stops(t) {
			if err := s.n.cfg.Exec(ctx, t.Task.ID, u.Before); err != nil {
				return err
			}
		}
	}
	return nil
}

// capture stores the changes since parent as the snapshot h.
func (s *set) capture(
	ctx context.Context, v *state.VolumeSet, h snapshot.Header, parent string,
) (snapshot.Header, error) {
	w, err := s.repository().NewWriter(ctx, parent)
	if err != nil {
		return h, err
	}
	defer w.Close()
	base := filepath.Join(s.dir, baseDir)
	got, err := s.n.cfg.Disk.Capture(ctx,
		disk.CaptureOptions{Volumes: v.Volumes, Dir: base, Parent: parent, Budget: v.Policy.Pause}, w)
	if err != nil {
		return h, err
	}
	h.Time = got.Time
	if h, err = w.Commit(h); err != nil {
		return h, err
	}
	s.tell(v, func(r *state.VolumeSetReport) { r.Status.Size, r.Status.Pause = got.Size, got.Pause })
	if err := disk.KeepBase(base, h.ID); err != nil {
		s.log.Warn("the next snapshot has to read more", "err", err)
	}
	return h, nil
}

// prune applies the retention to a repository of the set and checks it, while the policy asks for copies.
func (s *set) prune(ctx context.Context, what string, r *snapshot.Repository) {
	keep, err := s.retention()
	if v, _ := s.view(); err == nil && v.Policy.Active() {
		err = r.Prune(ctx, keep)
	}
	if ctx.Err() == nil {
		s.fault(what, err)
	}
}

// outside opens the set's repository outside.
func (s *set) outside(ctx context.Context) (*snapshot.Repository, error) {
	file, err := s.n.cfg.Outside(ctx, s.id)
	if err != nil {
		return nil, fmt.Errorf("get the secret of label %s: %w", state.LabelVolumeOutside, err)
	}
	o, err := snapshot.ParseOutside(file)
	if err != nil {
		return nil, fmt.Errorf("the secret of label %s: %w", state.LabelVolumeOutside, err)
	}
	return o.Open(s.id), nil
}

// copyTo sends each newest snapshot of the holder to a keeper, or outside. A slow place leaves some out.
func (s *set) copyTo(ctx context.Context, v *state.VolumeSet, place string) {
	// A keeper that is retired and chosen again has lost its copy.
	defer s.tell(v, func(r *state.VolumeSetReport) {
		r.Copies = slices.DeleteFunc(r.Copies, func(c state.VolumeCopy) bool { return c.Node == place })
		delete(s.sent, place)
	})
	// This is kept, so that the copies go on without a leader. It is opened before the first snapshot, which may be the
	// final one of a stack whose secret has been removed with it.
	var outside *snapshot.Repository
	if place == state.Outside {
		defer s.fault(checkOutside, nil)
		outside, _ = s.outside(ctx) // send tries again, and reports the error
	}
	send := func(id string) (sent int64, err error) {
		if place != state.Outside {
			keeper, err := s.n.remote(place, s.id)
			if err != nil {
				return 0, err
			}
			return keeper.Push(ctx, s.repository(), id)
		}
		if outside == nil {
			if outside, err = s.outside(ctx); err != nil {
				return 0, err
			}
		}
		return snapshot.Copy(ctx, outside, s.repository(), id)
	}
	for done, failures := "", 0; ctx.Err() == nil; {
		h, next, err := s.newest(ctx)
		if err == nil && h.Epoch == v.Epoch && h.ID != done {
			var sent int64
			if sent, err = send(h.ID); err == nil {
				done, failures = h.ID, 0
				s.tellCopy(v, place, h, sent, nil)
			}
			if ctx.Err() == nil {
				s.mu.Lock()
				s.sent[place] = outcome{h.ID, err}
				s.mu.Unlock()
			}
			if err == nil && outside != nil {
				s.prune(ctx, checkOutside, outside)
			}
		}
		var again <-chan time.Time
		if err != nil && ctx.Err() == nil {
			again = time.After(backoff(failures))
			if failures++; failures > 1 { // a new keeper may hear of the set later than the holder
				s.tellCopy(v, place, snapshot.Header{}, 0, err)
			}
			if failures == 2 {
				s.log.Warn("copy a snapshot", "volumes", v.Volumes, "peer", place, "err", err)
			}
		}
		select {
		case <-ctx.Done():
		case <-next:
		case <-again:
		}
	}
}

// keep is a keeper's job: it reports its newest snapshot, which the holder may not live to do, and applies the
// retention.
func (s *set) keep(ctx context.Context, v *state.VolumeSet) {
	defer s.fault(checkOwn, nil)
	for ctx.Err() == nil {
		h, next, _ := s.newest(ctx) // prune meets the same error
		if h.ID != "" {
			s.tellCopy(v, s.n.cfg.NodeID, h, 0, nil)
		}
		s.prune(ctx, checkOwn, s.repository())
		select {
		case <-ctx.Done():
		case <-next:
		}
	}
}
