package api

import (
	"context"
	"time"

	"github.com/meshswarm/meshswarm/state"
)

// VolumeSet returns the set of a volume that has copies, is moving, or has just moved. A set's volumes are snapshotted
// and moved together.
func (c Client) VolumeSet(ctx context.Context, volume string) (state.VolumeSet, error) {
	return Ask[state.VolumeSet](ctx, c, RouteVolumeSet.For(volume))
}

// MoveVolume begins to move the volume to a node, with the others of its set. The result's Change is the move; it goes
// on without the caller.
func (c Client) MoveVolume(ctx context.Context, volume, to string) (state.VolumeSet, error) {
	return call[state.VolumeSet](ctx, c, RouteMoveVolume.For(volume, "to", to), nil)
}

// CancelMove ends the move or failover of the volume. It stays with its holder.
func (c Client) CancelMove(ctx context.Context, volume string) error {
	return c.command(ctx, RouteCancelMove.For(volume))
}

// Failover is a user's request to continue from a snapshot. All fields are optional.
type Failover struct {
	// Node is the next holder. Without it, the leader chooses one.
	Node string `json:"Node,omitempty"`
	// Snapshot is an ID. Without it, the newest is used.
	Snapshot string `json:"Snapshot,omitempty"`
	// Until is the time of a point in the Reach of Snapshot, to which its WAL is replayed.
	Until time.Time `json:"Until,omitzero"`
	// OffSite reads the snapshot from the off-site store, even if a node has a copy.
	OffSite bool `json:"Outside,omitempty"`
	// Force also replaces a holder that is ready. It is fenced first, and keeps its volumes as forks.
	Force bool `json:"Force,omitempty"`
}

// FailOver begins to restore a lost volume under its own name, with the others of its set. It returns like MoveVolume.
func (c Client) FailOver(ctx context.Context, volume string, f Failover) (state.VolumeSet, error) {
	return call[state.VolumeSet](ctx, c, RouteFailOver.For(volume), f)
}

// RestoreVolume begins to take the volume back to a snapshot, with the others of its set. It returns like MoveVolume.
func (c Client) RestoreVolume(ctx context.Context, volume, id string) (state.VolumeSet, error) {
	return call[state.VolumeSet](ctx, c, RouteRestoreVolume.For(volume, "id", id), nil)
}

// RestoreUntil is RestoreVolume with the snapshot's WAL, up to the time of a point in its Reach.
func (c Client) RestoreUntil(ctx context.Context, volume, id string, until time.Time) (state.VolumeSet, error) {
	if until.IsZero() {
		return c.RestoreVolume(ctx, volume, id)
	}
	request := RouteRestoreVolume.For(volume, "id", id, "until", until.UTC().Format(time.RFC3339Nano))
	return call[state.VolumeSet](ctx, c, request, nil)
}

// TakeSnapshot asks for a snapshot that is kept until it is removed. The request is the last of the result's Requests.
func (c Client) TakeSnapshot(ctx context.Context, volume string) (state.VolumeSet, error) {
	return call[state.VolumeSet](ctx, c, RouteTakeSnapshot.For(volume), nil)
}

// RemoveSnapshot deletes a snapshot on all nodes, and in the off-site store.
func (c Client) RemoveSnapshot(ctx context.Context, volume, id string) error {
	return c.command(ctx, RouteRemoveSnapshot.For(volume, "id", id))
}
