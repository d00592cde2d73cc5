package keeper

import (
	"context"
	"errors"
	"time"

	"github.com/meshswarm/meshswarm/agent/backup/verify"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// parseStore returns the store of the swarm's backups. A restored swarm can only read it.
func parseStore(c *state.Cluster) (*snapshot.OffSite, error) {
	file := c.Backups.Store
	if _, restored := c.Restored(); restored {
		file = snapshot.ReadOnly(file)
	}
	return snapshot.ParseOffSiteOf(file, c.ID, c.Generation())
}

// openOwnStore is parseStore for changes. It fails with snapshot.ErrReplaced even if the successor has left no
// claim, as happens after a recovery by 0.6.
func openOwnStore(ctx context.Context, v state.View) (*snapshot.OffSite, error) {
	c := v.Cluster()
	store, err := parseStore(c)
	if _, restored := c.Restored(); restored || err != nil {
		return store, err
	}

	// A predecessor's backup is no obstacle: the next one takes its place as the newest.
	if err := verify.CheckNewest(ctx, store, v); err != nil && !errors.Is(err, snapshot.ErrForeignBackup) {
		return nil, err
	}
	return store, nil
}

// checkOwner records whether a recovery would still restore this swarm.
func (k *Keeper) checkOwner(ctx context.Context, v state.View, now time.Time) {
	k.checked = now

	b := v.Cluster().Backups
	store, err := snapshot.ParseOffSite(b.Store)
	if err == nil {
		err = verify.CheckNewest(ctx, store, v)
	}

	status := state.BackupStatus{Last: b.Last}
	if errors.Is(err, snapshot.ErrReplaced) || errors.Is(err, snapshot.ErrForeignBackup) {
		status.SetErr(reason.FromError(err))
	} else if err != nil {
		return // an outage takes nothing from the store, and the next backup reports it
	}

	if err := k.change(ctx, b, now, func(b *state.Backups) { b.BackupStatus = status }); err != nil {
		k.checked = time.Time{}
	}
}
