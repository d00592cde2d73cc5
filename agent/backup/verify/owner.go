package verify

import (
	"context"
	"errors"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/state"
)

// CheckNewest is snapshot.OffSite.CheckNewest for the swarm of a view, which must have state.Backups.
func CheckNewest(ctx context.Context, store *snapshot.OffSite, v state.View) error {
	c := v.Cluster()
	own := snapshot.Swarm{ID: c.ID, Generation: c.Generation(), Index: v.Index(), LastBackup: c.Backups.Last}
	for _, n := range v.Nodes() {
		if n.Role == swarm.NodeRoleManager {
			own.Managers = append(own.Managers, n.ID)
		}
	}

	return store.CheckNewest(ctx, own)
}

// checkOwner fails the state's part, and reports false, if a recovery would restore another swarm than the running one.
// A restored swarm has no backups of its own, and rehearses those of its predecessor.
func (r *run) checkOwner(ctx context.Context, p *api.Part) (isOwner bool) {
	if r.live == nil || r.live.Cluster().Backups == nil {
		return true
	}
	if _, restored := r.live.Cluster().Restored(); restored {
		return true
	}

	const remedy = "run `meshswarm swarm take-over` on the swarm that you want to keep"
	err := CheckNewest(ctx, r.store, *r.live)
	r.stopIfBusy(err)

	switch {
	case errors.Is(err, snapshot.ErrReplaced):
		fail(p, remedy, "this swarm was replaced by one that was recovered from its backups")
	case errors.Is(err, snapshot.ErrForeignBackup):
		fail(p, remedy, "the newest backup is from another swarm with the same ID")
	case err != nil:
		fail(p, remedyStore, "list the backups: %v", err)
	default:
		return true
	}
	return false
}
