package api

import (
	"context"
)

// StackVolume is a volume on one node that a stack has created, or uses.
type StackVolume struct {
	// Name, ID and NodeID identify it. NodeID is empty if its node has been removed from the swarm.
	Name   string `json:"Name"`
	ID     string `json:"ID,omitempty"`
	NodeID string `json:"NodeID,omitempty"`
	// Node is the node's name. Away is set if it does not answer, so that the entry is from its last report.
	Node string `json:"Node"`
	Away bool   `json:"Away,omitempty"`
	// Service is the service that it was created for.
	Service string `json:"Service,omitempty"`
	// Copies has the names of the nodes with copies of it, which are deleted with it.
	Copies []string `json:"Copies,omitempty"`
	// Stays is why it is not removed with the stack, as text that follows its name.
	Stays string `json:"Stays,omitempty"`
	// Moving is set during a move, failover or restore. It cannot be removed until that has ended.
	Moving bool `json:"Moving,omitempty"`
	// Discarded is set if it is removed, but its node has not deleted it yet. Err is why the node has failed to.
	Discarded bool   `json:"Discarded,omitempty"`
	Err       string `json:"Err,omitempty"`
}

// Is reports whether two entries are about the same volume.
func (v StackVolume) Is(other StackVolume) bool {
	return v.Name == other.Name && v.ID == other.ID && v.NodeID == other.NodeID
}

// NodeDiscard is a volume that was removed with its stack, and that its node has not deleted yet.
type NodeDiscard struct {
	NodeID string `json:"NodeID"`
	Name   string `json:"Name"`
	Err    string `json:"Err,omitempty"`
}

// StackVolumes lists the volumes of a stack, which may have been removed. It is refused to a deployer who may not
// remove them.
func (c Client) StackVolumes(ctx context.Context, stack string) ([]StackVolume, error) {
	return Ask[[]StackVolume](ctx, c, RouteStackVolumes.For(stack))
}

// DiscardVolumes removes volumes of StackVolumes, after the stack's services. The nodes delete them in the background.
// It returns those that stay after all.
func (c Client) DiscardVolumes(ctx context.Context, stack string, volumes []StackVolume) ([]StackVolume, error) {
	return call[[]StackVolume](ctx, c, RouteDiscardVolumes.For(stack), volumes)
}
