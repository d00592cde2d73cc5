package api

import (
	"context"
)

// DiskUsage is what takes the space of a node's disks, in bytes.
type DiskUsage struct {
	// Disks are the file system with the node's data, and the one with its engine's if that is another.
	Disks  []Disk `json:"Disks"`
	Images uint64 `json:"Images"`
	// Containers is what containers have written outside of their volumes.
	Containers uint64 `json:"Containers"`
	// BuildCache does not include the layers that images have, too.
	BuildCache uint64 `json:"BuildCache"`
	Volumes    uint64 `json:"Volumes"`
	Snapshots  uint64 `json:"Snapshots"`
	Logs       uint64 `json:"Logs"`
	Raft       uint64 `json:"Raft"`
	// Other is the rest of what is in use on the disks.
	Other uint64 `json:"Other"`
	// Reclaimable is about what PruneNode would free without all.
	Reclaimable uint64 `json:"Reclaimable"`
	// Warnings say what could not be measured.
	Warnings []string `json:"Warnings,omitempty"`
}

// Pruned is the result of PruneNode.
type Pruned struct {
	// Freed is by how many bytes the free space has grown. Free is what the fullest disk has left now.
	Freed uint64 `json:"Freed"`
	Free  uint64 `json:"Free"`
	// UsersImages is how many more images all would remove.
	UsersImages int `json:"UsersImages"`
	// Errors say what could not be removed.
	Errors []string `json:"Errors,omitempty"`
}

// DiskUsage has a node, which may be "self", measure its disks. Its engine visits every file of its volumes for that.
func (c Client) DiskUsage(ctx context.Context, node string) (DiskUsage, error) {
	return Ask[DiskUsage](ctx, c, RouteNodeDF.For(node))
}

// PruneNode has a node, which may be "self", remove its build caches and the images that nothing needs. Images that a
// user has tagged are removed only with all.
func (c Client) PruneNode(ctx context.Context, node string, all bool) (Pruned, error) {
	return call[Pruned](ctx, c, RouteNodePrune.For(node, "all", flag(all)), nil)
}
