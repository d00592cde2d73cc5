package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/agent/ctxtime"
	"github.com/meshswarm/meshswarm/agent/internal/disk"
	"github.com/meshswarm/meshswarm/agent/internal/lease"
	"github.com/meshswarm/meshswarm/internal/snapshot"
	"github.com/meshswarm/meshswarm/raft/state"
)

const (
	// meetTime is how long the holder tries to reach the target of a move, which may hear of it later.
	meetTime     = 20 * time.Second
	prefetchTime = 10 * time.Minute
)

// restoreExactly names the fault of a node that has lost attributes of files in a failover. It lasts for inexactTime.
const restoreExactly, inexactTime = "restore all attributes of the files", 24 * time.Hour

// errPreparing means that the target of a move does not take the volumes yet.
var errPreparing = errors.New("it is fetching images")

// tellChange reports the progress of the change in v.
func (s *set) tellChange(v *state.VolumeSet, c state.ChangeReport) {
	c.ID = v.Change.ID
	s.tell(v, func(r *state.VolumeSetReport) { r.Change = &c })
}

// failChange ends the change in v because of err, unless the job was ended.
func (s *set) failChange(ctx context.Context, v *state.VolumeSet, err error) {
	if err != nil && ctx.Err() == nil {
		s.log.Warn("the "+string(v.Change.Kind)+" has failed", "volumes", v.Volumes, "err", err)
		s.tellChange(v, state.ChangeReport{Err: err.Error()})
	}
}

// send is the holder's end of a move.
func (s *set) send(ctx context.Context, v *state.VolumeSet) {
	conn, err := s.dialTarget(ctx, v.Change)
	for until := time.Now().Add(meetTime); err != nil && time.Now().Before(until) && ctx.Err() == nil; {
		if errors.Is(err, errPreparing) {
			until = time.Now().Add(meetTime)
		}
		_ = ctxtime.Sleep(ctx, lookEvery)
		conn, err = s.dialTarget(ctx, v.Change)
	}
	if err != nil {
		s.failChange(ctx, v, fmt.Errorf("reach the target: %w", err))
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
		if p.Ready && !ready || time.Since(told) >= time.Second {
			told, ready = time.Now(), ready || p.Ready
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

// keepImages keeps the images on a keeper that may have to take over: the holder may be the only other node with them.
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
		if s.fault(what, nil); ctxtime.Sleep(ctx, maxRetry) != nil {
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
	// Without the change on disk, a restarted node would take the volumes for those of one that has failed.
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
	if s.failChange(ctx, v, err); err == nil {
		s.tellChange(v, state.ChangeReport{Phase: state.PhaseFinishing, Done: true})
	}
}

// failOver restores the volumes on the target of a failover, and reports that when the old holder is fenced.
func (s *set) failOver(ctx context.Context, v *state.VolumeSet) {
	// With the change on disk, this node promises nothing after a restart either.
	if err := s.n.cfg.Save(); err != nil || v.Change.Done {
		s.failChange(ctx, v, err)
		return
	}
	src, headers, err := s.source(ctx, v.Change)
	if err != nil {
		s.failChange(ctx, v, fmt.Errorf("list the snapshots: %w", err))
		return
	}
	h, err := s.restore(ctx, v, src, headers)
	if err == nil {
		err = s.awaitFence(ctx, v)
	}
	if s.failChange(ctx, v, err); err == nil {
		s.log.Info("restored the volumes for a failover", "volumes", v.Volumes, "snapshot", h.ID, "taken", h.Time)
		s.tellChange(v, state.ChangeReport{
			Phase: state.PhaseRestoring, Done: true, Snapshot: h.ID, Taken: h.Time, Epoch: headers[0].Epoch,
		})
	}
}

// source returns where a failover reads, and the snapshots there.
func (s *set) source(ctx context.Context, c *state.HolderChange) (src snapshot.Source, _ []snapshot.Header, err error) {
	if c.Source == state.Outside {
		src, err = s.outside(ctx)
	} else {
		src, err = s.n.Source(cmp.Or(c.Source, c.To), s.id)
	}
	if err != nil {
		return nil, nil, err
	}
	headers, err := src.Snapshots(ctx)
	// Another node may hear of the failover later than this one.
	for tries := 3; err != nil && tries > 0 && ctxtime.Sleep(ctx, minRetry) == nil; tries-- {
		headers, err = src.Snapshots(ctx)
	}
	return src, headers, err
}

// awaitFence returns nil when the last promises of this node and of the leader have run out.
func (s *set) awaitFence(ctx context.Context, v *state.VolumeSet) error {
	for {
		own, ordered := s.n.promises.Left(s.id, func() (time.Duration, bool) {
			now, _ := s.view()
			return v.Obeyed.Wait, now.Change != nil && now.Change.ID == v.Change.ID
		})
		asking, cancel := context.WithTimeout(ctx, askTimeout)
		leader, err := s.n.cfg.Leader(asking, lease.Question{Set: s.id, Change: v.Change.ID})
		cancel()
		left := max(own, leader.Left)
		if err != nil || !ordered {
			left = lookEvery
		} else if left == 0 {
			return nil
		}
		if err := ctxtime.Sleep(ctx, left); err != nil {
			return err
		}
	}
}

// restore leaves the set's volumes sealed, from the newest snapshot that the failover may use and that is whole.
func (s *set) restore(
	ctx context.Context, v *state.VolumeSet, src snapshot.Source, headers []snapshot.Header,
) (h snapshot.Header, err error) {
	c := v.Change
	tag := func(h snapshot.Header) string { return tagOf(s.id, c.ID) + "." + h.ID }
	sealed := s.n.cfg.Disk.Sealed()
	if i := slices.IndexFunc(headers, func(h snapshot.Header) bool { return slices.Contains(sealed, tag(h)) }); i >= 0 {
		return headers[i], nil // before a restart; the leader may have heard of it
	}
	var failed error
	for _, h := range headers {
		switch {
		case c.Snapshot != "" && h.ID != c.Snapshot:
		case h.Time.Before(c.NotBefore):
			old := fmt.Errorf("snapshot %s of %s is older than %s allows",
				h.ID, h.Time.UTC().Format(time.RFC3339), state.LabelVolumeMaxAge)
			if failed != nil {
				old = fmt.Errorf("%w; %w", failed, old)
			}
			return h, old
		case !hasAll(&h, v.Volumes):
			failed = cmp.Or(failed, fmt.Errorf("snapshot %s lacks one of the volumes %s: restore those that it has "+
				"with `meshswarm volume restore NAME --as NEW`", h.ID, strings.Join(v.Volumes, ", ")))
		default:
			err := s.restoreOne(ctx, v, src, h, tag(h))
			if !errors.Is(err, snapshot.ErrDamaged) {
				return h, err
			}
			s.log.Warn("a snapshot is damaged", "volumes", v.Volumes, "err", err)
			failed = cmp.Or(failed, err)
		}
	}
	return h, cmp.Or(failed, errors.New("there is no such snapshot"))
}

func (s *set) restoreOne(
	ctx context.Context, v *state.VolumeSet, src snapshot.Source, h snapshot.Header, tag string,
) error {
	var volumes []disk.Volume
	names := map[string]string{}
	for _, x := range h.Volumes {
		if slices.Contains(v.Volumes, x.Name) {
			volumes, names[x.Name] = append(volumes, disk.Volume{Name: x.Name, Labels: x.Labels}), x.Name
		}
	}
	in, err := s.n.cfg.Disk.Create(ctx, tag, volumes)
	if err != nil {
		return err
	}
	defer in.Close()
	if err := snapshot.Restore(ctx, src, h.ID, names, &counter{Sink: in, tell: func(bytes int64) {
		s.tellChange(v, state.ChangeReport{Phase: state.PhaseRestoring, Bytes: bytes, Total: h.Size})
	}}); err != nil {
		return err
	}
	if note := in.Note(); note != "" { // the service is needed more than these attributes
		s.fault(restoreExactly, errors.New(note))
	}
	return in.Seal()
}

// counter tells once a second how many bytes have passed.
type counter struct {
	snapshot.Sink
	tell  func(bytes int64)
	bytes int64
	told  time.Time
}

func (c *counter) Block(index int64, data []byte) error {
	if c.bytes += int64(len(data)); time.Since(c.told) >= time.Second {
		c.told = time.Now()
		c.tell(c.bytes)
	}
	return c.Sink.Block(index, data)
}
