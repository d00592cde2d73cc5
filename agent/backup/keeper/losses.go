package keeper

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/feature"
)

// noticeLoss reports whether the store has lost the last backup. It then records that nothing in the store counts, so
// that the next step makes a backup, and the holders upload their volumes again.
func (k *Keeper) noticeLoss(ctx context.Context, v state.View, now time.Time) (isLost bool) {
	c := v.Cluster()
	if _, restored := c.Restored(); restored || c.Backups.Last.IsZero() {
		return false
	}

	store, loss := parseStore(c)
	if loss == nil {
		loss = store.ConfirmBackup(ctx, c.ID, c.Backups.Last)
	}
	if !errors.Is(loss, snapshot.ErrLost) {
		return false // an outage takes nothing from the store, and the next backup reports it
	}
	k.Logger.Warn("the off-site store has lost data: uploading everything again", "err", loss)

	err := state.UpdateVolumeSets(ctx, k.Cluster.Store(), k.Cluster.Propose, now, v.NoteStoreLoss(c.Backups.StoreID()))
	if err == nil {
		err = k.change(ctx, c.Backups, now, forgetUploads)
	}
	if err != nil && ctx.Err() == nil { // the next step finds the loss again
		k.Logger.Warn("record the loss of the off-site store", "err", err)
	}
	return true
}

func forgetUploads(b *state.Backups) {
	b.BackupStatus = state.BackupStatus{}
	for name, image := range b.NamedImages {
		b.NamedImages[name] = state.BackupImage{ID: image.ID}
	}
}

// markFailedSets records which sets a rehearsal could not restore.
func markFailedSets(ctx context.Context, cluster Cluster, report api.Rehearsal) error {
	if !feature.StoreLosses.At(cluster.Store().View().Level()) {
		return nil
	}

	mark := func(s *state.VolumeSet) bool {
		was := s.RehearsalFailed
		s.RehearsalFailed = hasFailed(s, report)
		return s.RehearsalFailed != was
	}
	return state.UpdateVolumeSets(ctx, cluster.Store(), cluster.Propose, time.Now(), mark)
}

// hasFailed reports whether a set has failed a rehearsal, or was not checked because the swarm's state has failed.
func hasFailed(s *state.VolumeSet, report api.Rehearsal) bool {
	i := slices.IndexFunc(report.Parts, func(p api.Part) bool { return p.Set == s.ID })
	if i < 0 {
		i = slices.IndexFunc(report.Parts, func(p api.Part) bool { return p.Kind == api.PartState })
	}
	return i >= 0 && report.Parts[i].Result == api.PartFailed
}
