package volume

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/volume/disk"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// A restore in place replaces the holder's volumes. They are removed only when the holder's own repository has both the
// snapshot to restore, verified, and a snapshot of the volumes as the last writer has left them.

// prepareRestore fetches and verifies the snapshot while the tasks still run.
func (s *set) prepareRestore(ctx context.Context, v *state.VolumeSet) {
	err := checkReplaceable(v)
	if err == nil {
		err = s.fetchWhole(ctx, v)
	}
	s.failChange(ctx, v, err)
	if err == nil {
		s.tellChange(v, state.ChangeReport{Phase: state.PhaseCopying, Done: true})
	}
}

// fetchWhole copies the snapshot to restore into the holder's repository, and verifies all of it, with its WAL.
func (s *set) fetchWhole(ctx context.Context, v *state.VolumeSet) error {
	ctx, done := s.patient(ctx, v)
	defer done()

	id := v.Change.Snapshot
	s.mu.Lock()
	s.givenUp = slices.DeleteFunc(s.givenUp, func(o string) bool { return o == id })
	s.mu.Unlock()
	offers, unlisted := s.search(ctx, v)
	var failed error
	for _, o := range offers {
		if o.ID != id {
			continue
		}
		if !hasAll(&o.Header, v.Volumes) {
			return lacksVolume(o.ID, v)
		}
		err := o.checkReach(v.Change.Until)
		if err == nil && o.place != s.n.cfg.NodeID {
			_, err = snapshot.Copy(ctx, s.repository(), o.source, id)
		}
		if err == nil {
			o.source = s.repository()
			if err = o.send(ctx, nil, snapshot.NewEncoder(io.Discard)); err == nil {
				return nil
			}
		}
		failed = cmp.Or(failed, err)
	}
	return cmp.Or(failed, unlisted, errNoSnapshot)
}

// checkReach returns an error if the offer's WAL does not reach the time until. Some place's WAL did reach it when the
// user chose it. A zero time asks for no WAL.
func (o offer) checkReach(until time.Time) error {
	if o.instant().Before(until) {
		return reason.Errorf("no place that answers has the WAL of snapshot %s until %s", o.ID,
			until.Format(time.RFC3339))
	}
	return nil
}

func lacksVolume(id string, v *state.VolumeSet) error {
	return reason.Errorf("snapshot %s lacks one of the volumes %s: restore those that it has with `meshswarm volume "+
		"restore NAME --as NEW`", id, strings.Join(v.Volumes, ", "))
}

// restoreInPlace replaces the volumes, which no task uses any more.
func (s *set) restoreInPlace(ctx context.Context, v *state.VolumeSet) {
	err := s.n.cfg.Save() // or a restarted node would discard the new volumes as leftovers of a failed change
	if err == nil {
		err = s.replace(ctx, v)
	}
	s.failChange(ctx, v, err)
	if err == nil {
		s.tellChange(v, state.ChangeReport{Phase: state.PhaseFinishing, Done: true})
	}
}

// replace takes a snapshot of the current files, removes the volumes, and restores the chosen snapshot into new ones,
// which stay sealed until the change is over.
func (s *set) replace(ctx context.Context, v *state.VolumeSet) error {
	ctx, done := s.patient(ctx, v)
	defer done()

	d := s.n.cfg.Disk
	why := reason.Reason{Code: reason.BeforeRestore, ID: v.Change.Snapshot}
	saved, err := s.takeSnapshot(ctx, v, func(h *snapshot.Header) {
		setReason(h, reason.Sprintf("before the restore of %s", why.ID).With(why))
		h.Kept = true
	})
	if newest, _, _ := s.newest(ctx); errors.Is(err, disk.ErrNoVolume) && newest.Why() == why {
		saved, err = newest, nil // this node has restarted since
	}
	if err != nil {
		return reason.Errorf("save the present files: %w", err)
	}
	isChosen := func(o offer) bool { return o.ID == v.Change.Snapshot }
	offers, err := offersOf(ctx, v.Change, s.n.cfg.NodeID, s.repository())
	if err != nil || !slices.ContainsFunc(offers, isChosen) {
		return cmp.Or(err, reason.Errorf("the snapshot was removed meanwhile"))
	}
	if until := v.Change.Until; !until.IsZero() { // the WAL may be elsewhere
		offers, _ = s.search(ctx, v) // the next check says what is missing
		offers = slices.DeleteFunc(offers, func(o offer) bool { return o.checkReach(until) != nil })
		if !slices.ContainsFunc(offers, isChosen) {
			return reason.Errorf("the WAL was removed meanwhile, or its node does not answer")
		}
	}
	for _, name := range v.Volumes {
		if err := s.n.cfg.Idle(ctx, name); err != nil {
			return err
		}
	}
	err = os.RemoveAll(filepath.Join(s.dir, baseDir))
	for _, name := range v.Volumes {
		if _, gone := d.Describe(ctx, []string{name}); err == nil && !errors.Is(gone, disk.ErrNoVolume) {
			err = s.n.cfg.Remove(ctx, name)
		}
	}
	if err == nil {
		_, err = s.restore(ctx, v, offers)
	}
	if err != nil {
		return reason.Errorf("%w; snapshot %s has the files from before, and `meshswarm volume restore %s` brings "+
			"them back if they are gone", err, saved.ID, v.Volumes[0])
	}
	return nil
}
