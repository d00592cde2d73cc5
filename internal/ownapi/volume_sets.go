package ownapi

import (
	"context"
	"net/http"

	"github.com/meshswarm/meshswarm/raft/state"
)

// VolumeSet returns the set of a volume that has copies, is moving, or has just moved.
func (c Client) VolumeSet(ctx context.Context, volume string) (state.VolumeSet, error) {
	return Get[state.VolumeSet](ctx, c, Path(PathVolumeSet, volume))
}

// Holder changes which node holds a volume.
type Holder struct {
	client Client
	volume string
}

// HolderOf returns the calls that give a volume another holder.
func (c Client) HolderOf(volume string) Holder { return Holder{c, volume} }

// Move begins to move the volume to a node, with the others of its set. The result's Change is the move; it goes on
// without the caller.
func (h Holder) Move(ctx context.Context, to string) (state.VolumeSet, error) {
	return call[state.VolumeSet](ctx, h.client, http.MethodPost, Path(PathMoveVolume, h.volume, "to", to), nil)
}

// Cancel ends the move or failover of the volume. It stays with its holder.
func (h Holder) Cancel(ctx context.Context) error {
	return h.client.command(ctx, http.MethodDelete, Path(PathMoveVolume, h.volume))
}

// Failover is a user's request to continue from a snapshot. All fields are optional.
type Failover struct {
	// Node is the next holder. Without it, the leader chooses one.
	Node string `json:"Node,omitempty"`
	// Snapshot is an ID. Without it, the newest is used.
	Snapshot string `json:"Snapshot,omitempty"`
	// Outside reads the snapshot from the outside store, even if a node has a copy.
	Outside bool `json:"Outside,omitempty"`
	// Force also replaces a holder that is ready. It is fenced first, and keeps its volumes as forks.
	Force bool `json:"Force,omitempty"`
}

// FailOver begins to restore a lost volume under its own name, with the others of its set. It returns like Move.
func (h Holder) FailOver(ctx context.Context, f Failover) (state.VolumeSet, error) {
	return call[state.VolumeSet](ctx, h.client, http.MethodPost, Path(PathFailOver, h.volume), f)
}

// Restore begins to take the volume back to a snapshot, with the others of its set. It returns like Move.
func (h Holder) Restore(ctx context.Context, id string) (state.VolumeSet, error) {
	return call[state.VolumeSet](ctx, h.client, http.MethodPost, Path(PathRestoreVolume, h.volume, "id", id), nil)
}

// Snapshot asks for a snapshot that is kept until it is removed. The request is the last of the result's Requests.
func (h Holder) Snapshot(ctx context.Context) (state.VolumeSet, error) {
	return call[state.VolumeSet](ctx, h.client, http.MethodPost, Path(PathVolumeSnapshots, h.volume), nil)
}

// RemoveSnapshot has all places delete a snapshot.
func (h Holder) RemoveSnapshot(ctx context.Context, id string) error {
	return h.client.command(ctx, http.MethodDelete, Path(PathVolumeSnapshots, h.volume, "id", id))
}
