package volume

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/agent/volume/disk"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	// meetTime is how long the holder tries to reach the target of a move, which may learn of the move later.
	meetTime     = 20 * time.Second
	prefetchTime = 10 * time.Minute
)

// errPreparing means that the target of a move is not ready to receive the volumes yet.
var errPreparing = reason.Errorf("it is fetching images")

// tellChange reports the progress of the change in v.
func (s *set) tellChange(v *state.VolumeSet, c state.ChangeReport) {
	c.ID = v.Change.ID
	s.tell(v, func(r *state.VolumeSetReport) { r.Change = &c })
}

// failChange reports to the leader that the change in v has failed. It does nothing if err is nil or the job was
// canceled.
func (s *set) failChange(ctx context.Context, v *state.VolumeSet, err error) {
	if err != nil && ctx.Err() == nil {
		s.log.Warn("the "+string(v.Change.Kind)+" has failed", "volumes", v.Volumes, "err", err)
		s.tell(v, func(r *state.VolumeSetReport) {
			r.Change = &state.ChangeReport{ID: v.Change.ID}
			setError(r, &r.Change.Err, err)
		})
	}
}

// send is the holder's end of a move. It copies the volumes to the target while their tasks run, and a last time when
// the leader has advanced the move to PhaseFinishing.
func (s *set) send(ctx context.Context, v *state.VolumeSet) {
	conn, err := s.dialTarget(ctx, v.Change)
	until := time.Now().Add(meetTime)
	for err != nil && time.Now().Before(until) && ctx.Err() == nil {
		if errors.Is(err, errPreparing) {
			until = time.Now().Add(meetTime)
		}
		_ = ctxtime.Sleep(ctx, lookEvery)
		conn, err = s.dialTarget(ctx, v.Change)
	}
	if err != nil {
		s.failChange(ctx, v, reason.Errorf("reach the target: %w", err))
		return
	}
	last := make(chan struct{})
	defer start(ctx, func(ctx context.Context) {
		for ctx.Err() == nil {
			now, changed := s.view()
			if c := now.Change; c != nil && c.ID == v.Change.ID && c.Phase == state.PhaseFinishing {
				close(last)
				return
			}
			select {
			case <-ctx.Done():
			case <-changed:
			}
		}
	})()
	var told time.Time
	ready := false
	progress := func(p disk.Progress) {
		becameReady := p.Ready && !ready
		if becameReady || time.Since(told) >= time.Second {
			told = time.Now()
			ready = ready || p.Ready
			s.tellChange(v, state.ChangeReport{Phase: state.PhaseCopying, Done: ready, Bytes: p.Sent, Total: p.Size})
		}
	}
	err = s.n.cfg.Disk.Send(ctx, conn, disk.SendOptions{Volumes: v.Volumes, Last: last, Progress: progress})
	s.failChange(ctx, v, err)
}

// fetchImages fetches the images of the set's services, so that their tasks need not wait for them.
func (s *set) fetchImages(ctx context.Context, v *state.VolumeSet) (failed error) {
	for _, u := range v.Users {
		fetching, cancel := context.WithTimeout(ctx, prefetchTime)
		failed = cmp.Or(failed, s.n.cfg.Prefetch(fetching, u.Image))
		cancel()
	}
	return failed
}

// keepImages keeps fetching the images of the set's services on a keeper that may have to take over, because the holder
// may be the only other node with them.
func (s *set) keepImages(ctx context.Context, v *state.VolumeSet) {
	const what = "fetch an image ahead of a failover"
	defer s.fault(what, nil)
	for {
		began := time.Now()
		retry(ctx, func() error { return s.fetchImages(ctx, v) }, func(err error) {
			if time.Since(began) > meetTime { // after an update, the holder may not have it yet either
				s.fault(what, err)
			}
		})
		s.fault(what, nil)
		if ctxtime.Sleep(ctx, maxRetry) != nil {
			return
		}
	}
}

// moveConn is a connection on which the holder sends the volumes of a move.
type moveConn struct {
	net.Conn
	change string
}

// receive is the target's end of a move.
func (s *set) receive(ctx context.Context, v *state.VolumeSet) {
	tag := tagOf(s.id, v.Change.ID)
	// Without the change on disk, a restarted node would discard the volumes as leftovers of a failed change.
	err := s.n.cfg.Save()
	_ = s.fetchImages(ctx, v) // a task tries again, with its login, and shows the error
	s.receiving.Store(v.Change.ID)
	for err == nil && !slices.Contains(s.n.cfg.Disk.Sealed(), tag) {
		select {
		case <-ctx.Done():
			return
		case conn := <-s.conns:
			if conn.change != v.Change.ID {
				_ = conn.Close()
				continue
			}
			err = s.n.cfg.Disk.Receive(ctx, conn, tag, v.Volumes)
		}
	}
	s.failChange(ctx, v, err)
	if err == nil {
		s.tellChange(v, state.ChangeReport{Phase: state.PhaseFinishing, Done: true})
	}
}
