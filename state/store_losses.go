package state

import (
	"context"
	"time"

	"github.com/meshswarm/meshswarm/state/feature"
)

// Once an off-site store is found to have lost anything, no copy in it counts until its holder has uploaded it again.
// Whoever finds the loss, a holder or the leader, raises StoreLosses in every set that uses the store.

// MayBeLost reports whether the copy in a place is from before the last loss of its off-site store.
func (s *VolumeSet) MayBeLost(place string) bool {
	c := s.Copy(place)
	return place == OffSite && c.Snapshot != "" && c.StoreLosses < s.StoreLosses
}

// ConfirmedCopy is Copy without a snapshot that MayBeLost. Whatever tells a user that data is safe asks this. A restore
// asks Copy, because the snapshot may still be there.
func (s *VolumeSet) ConfirmedCopy(place string) VolumeCopy {
	c := s.Copy(place)
	if s.MayBeLost(place) {
		return VolumeCopy{Node: place, Err: c.Err, Failing: c.Failing}
	}
	return c
}

// HasSpareSnapshots reports whether the set's snapshots on nodes may be deleted without asking: nobody has asked for
// them, and the off-site store has its own.
func (s *VolumeSet) HasSpareSnapshots() bool {
	return s.BackupOnly && s.ConfirmedCopy(OffSite).Snapshot != ""
}

// IsNewStoreLoss reports whether a report is from a set's holder, and names a loss that the set does not count yet.
func (v View) IsNewStoreLoss(node string, r VolumeSetReport) bool {
	s := v.VolumeSet(r.Set)
	return s != nil && s.Holder == node && s.Epoch == r.Epoch && r.StoreLosses > s.StoreLosses
}

// NoteStoreLoss returns the change for UpdateVolumeSets that counts a loss of the store with an OffSiteSecret. Callers
// that find the same loss at once count it once.
func (v View) NoteStoreLoss(secret string) func(*VolumeSet) (changed bool) {
	var count uint64
	for _, s := range v.VolumeSets() {
		count = max(count, s.StoreLosses+1)
	}
	canRecord := secret != "" && feature.StoreLosses.At(v.Level())

	return func(s *VolumeSet) bool {
		if !canRecord || s.OffSiteSecret != secret || s.StoreLosses >= count {
			return false
		}
		s.StoreLosses = count
		return true
	}
}

// setsPerBatch keeps the batches of UpdateVolumeSets far below MaxBatch.
const setsPerBatch = 100

// UpdateVolumeSets calls change with a copy of each set, and stores those that it has changed. That may take several
// batches, so change must leave alone a set that it has changed before.
func UpdateVolumeSets(
	ctx context.Context, store *Store, propose Propose, now time.Time, change func(*VolumeSet) (changed bool),
) error {
	for {
		var ops []Op
		err := Transact(ctx, store, propose, func(v View) (Batch, error) {
			ops = nil
			for _, old := range v.VolumeSets() {
				if s := old.Clone(); len(ops) < setsPerBatch && change(s) {
					ops = append(ops, Op{Action: Update, Object: s, Expected: s.Modified})
				}
			}
			return Batch{Ops: ops, Time: now}, nil
		})
		if err != nil || len(ops) < setsPerBatch {
			return err
		}
	}
}
