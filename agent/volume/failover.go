package volume

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/volume/disk"
	"github.com/meshswarm/meshswarm/agent/volume/lease"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// searchTime is how long a failover waits for a place to list its snapshots.
var searchTime = 20 * time.Second

// restoreExactly names the fault of a node that has lost attributes of files in a failover. It lasts for inexactTime.
const restoreExactly, inexactTime = "restore all attributes of the files", 24 * time.Hour

var errNoSnapshot = reason.Errorf("there is no such snapshot")

// failOver restores the volumes on the target of a failover, and reports that when the old holder is fenced.
func (s *set) failOver(ctx context.Context, v *state.VolumeSet) {
	// Once the change is on disk, this node refuses promises to the old holder even after a restart.
	if err := s.n.cfg.Save(); err != nil || v.Change.Done {
		s.failChange(ctx, v, err)
		return
	}
	patient, done := s.patient(ctx, v)
	offers, unlisted := s.search(patient, v)
	used, err := s.restore(patient, v, offers)
	done()
	switch {
	case err == nil:
		err = s.awaitFence(ctx, v, used.Size)
	case unlisted == nil:
	case errors.Is(err, errNoSnapshot): // the place that has not answered may have it
		err = unlisted
	default:
		err = reason.Errorf("%w; %w", err, unlisted)
	}
	s.failChange(ctx, v, err)
	if err == nil {
		s.log.Info("restored the volumes for a failover", "volumes", v.Volumes, "snapshot", used.ID,
			"taken", used.instant())
		s.tellChange(v, state.ChangeReport{
			Phase: state.PhaseRestoring, Done: true, Snapshot: used.ID, Taken: used.instant(), Epoch: offers[0].Epoch,
		})
	}
}

// offer is a snapshot in one place: a node, or state.OffSite.
type offer struct {
	snapshot.Header
	place  string
	source snapshot.Source
	// wal is the WAL in that place, and reach is the point to which replaying it advances the snapshot.
	wal   *snapshot.WAL
	reach snapshot.WALPoint
}

// instant returns the time that the volumes will show.
func (o offer) instant() time.Time {
	if o.reach.Time.After(o.Time) {
		return o.reach.Time
	}
	return o.Time
}

// sortOffers puts the newest state first. Among offers that reach the same state, it prefers the newest snapshot, which
// has the least WAL to replay.
func sortOffers(offers []offer) {
	order := func(o offer) int64 { return max(o.Sequence, o.reach.Time.UnixMilli()) }
	slices.SortStableFunc(offers, func(a, b offer) int {
		return cmp.Or(cmp.Compare(b.Epoch, a.Epoch), cmp.Compare(order(b), order(a)),
			cmp.Compare(b.reach.Index, a.reach.Index), snapshot.NewestFirst(a.Header, b.Header))
	})
}

// search returns the snapshots of all places that answer, the newest first. Among equal ones, this node's comes first.
// The leader may not know the newest: a holder that is cut off from the swarm can still reach the off-site store.
// unlisted is the error of the first place that has not answered.
func (s *set) search(ctx context.Context, v *state.VolumeSet) (offers []offer, unlisted error) {
	places := []string{s.n.cfg.NodeID}
	others := s.n.up(append([]string{v.Holder}, v.Keepers...))
	if v.OffSiteSecret != "" {
		others = append(others, state.OffSite)
	}
	for _, place := range others {
		if !slices.Contains(places, place) {
			places = append(places, place)
		}
	}
	found, errs := make([][]offer, len(places)), make([]error, len(places))
	var asking sync.WaitGroup
	for i, place := range places {
		asking.Go(func() {
			found[i], errs[i] = s.searchPlace(ctx, v, place)
			if errs[i] != nil {
				s.log.Warn("a failover goes without the snapshots of a place", "peer", place, "err", errs[i])
				errs[i] = reason.Errorf("list the snapshots of %s: %w", s.n.name(place), errs[i])
			}
		})
	}
	asking.Wait()
	offers = slices.Concat(found...)
	for i, o := range offers {
		if c := v.Copy(o.place); c.Snapshot == o.ID && c.SameAs != "" { // it shows that later instant, too
			offers[i].Time = c.Taken
			offers[i].Sequence = max(o.Sequence, c.Taken.UnixMilli())
		}
	}
	if !v.Recovered && v.Change.Snapshot == "" { // later epochs then come from a swarm restored from our backup
		offers = slices.DeleteFunc(offers, func(o offer) bool { return o.Epoch > v.Epoch })
	}
	sortOffers(offers)
	return offers, cmp.Or(errs...)
}

// searchPlace returns the offers of a place that lists them in time.
func (s *set) searchPlace(ctx context.Context, v *state.VolumeSet, place string) (_ []offer, err error) {
	var src snapshot.Source
	if place == state.OffSite {
		src, err = s.awaitOffSite(ctx)
	} else {
		src, err = s.n.Source(place, s.id)
	}
	if err != nil {
		return nil, err
	}
	if place == state.OffSite && s.dependsOnStore(ctx, v.Change) {
		return offersOf(ctx, v.Change, place, src)
	}
	ctx, cancel := context.WithTimeout(ctx, searchTime)
	defer cancel()
	return offersOf(ctx, v.Change, place, src)
}

// awaitOffSite is openOffSite, but keeps asking for the key for searchTime. That time counts only while a leader
// answers, because no change can end without one anyway.
func (s *set) awaitOffSite(ctx context.Context) (*snapshot.Repository, error) {
	since := time.Now()
	for failures := 0; ; failures++ {
		grant, err := s.n.cfg.OffSite(ctx, s.id)
		if err == nil {
			return s.openGrant(grant, nil)
		}
		if _, silent := s.askLeader(ctx, lease.Question{}); silent != nil {
			since = time.Now()
		} else if time.Since(since) >= searchTime {
			return s.openGrant(nil, err)
		}
		if failures == 0 {
			s.log.Warn("a restore waits for the key of the off-site store", "err", err)
		}
		if err := ctxtime.Sleep(ctx, minRetry); err != nil {
			return nil, err
		}
	}
}

func (s *set) askLeader(ctx context.Context, q lease.Question) (lease.Answer, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	return s.n.cfg.Leader(ctx, q)
}

// offersOf returns the snapshots in one place, each with the WAL that the change c may replay on it.
func offersOf(ctx context.Context, c *state.HolderChange, place string, src snapshot.Source) ([]offer, error) {
	headers, err := src.Snapshots(ctx)
	// Another node may hear of the failover later than this one.
	for range 3 {
		if err == nil || place != c.Source || place == state.OffSite {
			break
		}
		if ctxtime.Sleep(ctx, minRetry) != nil {
			break
		}
		headers, err = src.Snapshots(ctx)
	}
	var offers []offer
	for _, h := range headers {
		offers = append(offers, offer{Header: h, place: place, source: src})
	}
	withoutWAL := c.Snapshot != "" && c.Until.IsZero()
	if err != nil || withoutWAL {
		return offers, err
	}
	wal, err := snapshot.OpenWAL(ctx, src, headers)
	for i := range offers {
		o := &offers[i]
		isEligible := c.Snapshot == "" || c.Snapshot == o.ID
		if err == nil && isEligible {
			o.wal = wal
			o.reach, err = wal.Reach(ctx, &o.Header, c.Until)
		}
	}
	return offers, err
}

// awaitFence returns nil when the last promises of this node and of the leader have run out. Until then it reports
// when that will be, and that all size bytes are restored.
func (s *set) awaitFence(ctx context.Context, v *state.VolumeSet, size int64) error {
	var ownWait time.Duration
	if mayHavePromised(v, s.n.cfg.NodeID) {
		ownWait = v.Obeyed.Wait
	}
	for {
		own, ordered := s.n.promises.Left(s.id, func() (time.Duration, bool) {
			now, _ := s.view()
			return ownWait, now.Change != nil && now.Change.ID == v.Change.ID
		})
		leader, err := s.askLeader(ctx, lease.Question{Set: s.id, Change: v.Change.ID})
		left := max(own, leader.Left)
		if err != nil || !ordered {
			left = lookEvery
		} else if left == 0 {
			return nil
		} else {
			s.tellChange(v, state.ChangeReport{
				Phase: state.PhaseRestoring, Bytes: size, Total: size, LeaseEnds: time.Now().Add(left),
			})
		}
		if err := ctxtime.Sleep(ctx, left); err != nil {
			return err
		}
	}
}

// mayHavePromised reports whether the holder's lease may rest on a promise of a node, which only keepers give. A store
// that was put back to an earlier state may have forgotten a keeper.
func mayHavePromised(v *state.VolumeSet, node string) bool {
	return v.Recovered || slices.Contains(slices.Concat(v.Keepers, v.Obeyed.Keepers, v.Retired), node)
}

// restore restores the set's volumes from the newest intact snapshot that the change may use. It leaves them sealed:
// complete, but hidden from tasks. An automatic failover skips a place that fails meanwhile.
func (s *set) restore(ctx context.Context, v *state.VolumeSet, offers []offer) (offer, error) {
	c, self := v.Change, s.n.cfg.NodeID
	tag := func(o offer) string { return tagOf(s.id, c.ID) + "." + o.ID }
	sealed := s.n.cfg.Disk.Sealed()
	if i := slices.IndexFunc(offers, func(o offer) bool { return slices.Contains(sealed, tag(o)) }); i >= 0 {
		return offers[i], nil // restored before a restart; the leader may already know of this snapshot
	}
	keeps := slices.ContainsFunc(offers, func(o offer) bool { return o.place == self })
	var failed error
	var lost []string
	for left := slices.Clone(offers); len(left) > 0; {
		o := left[0]
		left = left[1:]
		switch {
		case c.Snapshot != "" && o.ID != c.Snapshot, slices.Contains(lost, o.place):
		case o.instant().Before(c.NotBefore):
			old := reason.Errorf("snapshot %s of %s is older than %s allows",
				o.ID, o.instant().UTC().Format(time.RFC3339), state.LabelVolumeMaxAge)
			if failed != nil {
				old = reason.Errorf("%w; %w", failed, old)
			}
			return o, old
		case o.checkReach(c.Until) != nil:
			failed = cmp.Or(failed, o.checkReach(c.Until))
		case !hasAll(&o.Header, v.Volumes):
			failed = cmp.Or(failed, lacksVolume(o.ID, v))
		default:
			if keeps && o.place != self { // most blocks are here already
				if _, err := snapshot.Copy(ctx, s.repository(), o.source, o.ID); err == nil {
					o.source = s.repository()
				}
			}
			err := s.restoreOne(ctx, v, o, tag(o))
			// Another place may have more of the WAL. But never fall back from a time that a user has chosen.
			if short, ok := errors.AsType[snapshot.ShortWAL](err); ok && c.Until.IsZero() {
				o.reach = short.Valid
				left = append(left, o)
				sortOffers(left)
			}
			if !errors.Is(err, snapshot.ErrDamaged) {
				canSkipPlace := o.place != self && !c.ByHand
				if err == nil || !canSkipPlace || ctx.Err() != nil {
					return o, err
				}
				lost = append(lost, o.place)
			}
			s.log.Warn("a snapshot cannot be restored", "volumes", v.Volumes, "peer", o.place, "err", err)
			failed = cmp.Or(failed, err)
		}
	}
	return offer{}, cmp.Or(failed, errNoSnapshot)
}

// send sends the snapshot with its WAL to sink, like snapshot.Restore.
func (o offer) send(ctx context.Context, names map[string]string, sink snapshot.Sink) error {
	return snapshot.Restore(ctx, o.source, o.ID, names, o.wal.Overlay(ctx, &o.Header, o.reach, names, sink))
}

// restoreOne creates the set's volumes under tag, fills them from one offer, and seals them.
func (s *set) restoreOne(ctx context.Context, v *state.VolumeSet, o offer, tag string) error {
	var volumes []disk.Volume
	names := map[string]string{}
	for _, x := range o.Volumes {
		if slices.Contains(v.Volumes, x.Name) {
			volumes = append(volumes, toRestore(v, x.Name, x.Labels))
			names[x.Name] = x.Name
		}
	}
	in, err := s.disk(v).Create(ctx, tag, volumes)
	if err != nil {
		return err
	}
	defer in.Close()
	progress := func(bytes int64) {
		s.fault(readOffSite, nil)
		s.tellChange(v, state.ChangeReport{Phase: state.PhaseRestoring, Bytes: bytes, Total: o.Size})
	}
	if err := o.send(ctx, names, &counter{Sink: in, tell: progress}); err != nil {
		return err
	}
	if note := in.Note(); note != "" { // the service is needed more than these attributes
		s.fault(restoreExactly, errors.New(note))
	}
	return in.Seal()
}

// counter is a Sink that reports once a second how many bytes have passed through it.
type counter struct {
	snapshot.Sink
	tell  func(bytes int64)
	bytes int64
	told  time.Time
}

func (c *counter) Block(index int64, data []byte) error {
	c.bytes += int64(len(data))
	if time.Since(c.told) >= time.Second {
		c.told = time.Now()
		c.tell(c.bytes)
	}
	return c.Sink.Block(index, data)
}
