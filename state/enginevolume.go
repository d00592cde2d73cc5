package state

import (
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/volume"
)

// Volume is a named volume with data on one node.
type Volume struct {
	Name string `json:"Name"`
	// Service and Slot identify the task that it was created for: the name of its service, and its slot (0: none).
	// Service is empty for a volume that was created by hand, for any task that mounts it. See also Unclaimed.
	Service string `json:"Service,omitempty"`
	Slot    int    `json:"Slot,omitempty"`
	// Created is when it was created, by the node's clock.
	Created time.Time `json:"Created,omitzero"`
	// Unchanged is set for a volume that started with files, from an image or a checkout, if no task has changed them.
	// It holds no data, because any node can create it again.
	Unchanged bool `json:"Unchanged,omitempty"`
	// Seed is the ID of the secret whose files were last put into a changed volume (see SeedOf).
	Seed string `json:"Seed,omitempty"`
	// Stack is the stack that has created it, if any. ID then tells it from other volumes with its name, unless a node
	// of 0.5 or older has created it.
	Stack string `json:"Stack,omitempty"`
	ID    string `json:"ID,omitempty"`
}

// Equal reports whether a and b are equal.
func (a Volume) Equal(b Volume) bool {
	sameOwner := a.Service == b.Service && a.Slot == b.Slot && a.Stack == b.Stack && a.ID == b.ID
	sameFiles := a.Unchanged == b.Unchanged && a.Seed == b.Seed
	return a.Name == b.Name && sameOwner && a.Created.Equal(b.Created) && sameFiles
}

// MaxVolumes limits Node.Volumes.
const MaxVolumes = 1024

// EngineVolume is a volume of a node's engine, with the names of the containers that use it.
type EngineVolume struct {
	volume.Volume
	UsedBy []string `json:"UsedBy,omitempty"`
}

// The actions of a VolumeRequest.
const (
	VolumesList   = "list"
	VolumesCreate = "create"
	VolumesRemove = "remove"
	VolumesPrune  = "prune"
	// VolumesCompare makes the node compare the volume VolumeRequest.Name with its starting files now. The answer lists
	// the volume unless it is unchanged.
	VolumesCompare = "compare"
	// VolumesRelease makes the node release a cluster volume, whose ID is VolumeRequest.Name.
	VolumesRelease = "release"
	// VolumesResolve makes the node follow the symbolic links in VolumeRequest.Paths.
	VolumesResolve = "resolve"
	// VolumesInspectTasks asks for the VOLUMEs of the images of VolumeRequest.Tasks, and whether the files in Names and
	// Paths have changed since the first of those tasks started.
	VolumesInspectTasks = "inspect-tasks"
	// VolumesFindData asks whether VolumeRequest.Names and Paths have a file that is neither from their seed or
	// image, nor a log or cache beside a seed. The answer is Changed.
	VolumesFindData = "find-data"
)

// VolumeRequest lists or changes the volumes of a node's engine. Apart from tasks, managers have no other access to it.
type VolumeRequest struct {
	Do string `json:"Do"`
	// Sizes asks for the UsageData of the volumes in a list.
	Sizes bool `json:"Sizes,omitempty"`
	// Name is the volume to create or remove.
	Name string `json:"Name,omitempty"`
	// Stack and ID are for the actions of state.
	Stack string `json:"Stack,omitempty"`
	ID    string `json:"ID,omitempty"`
	// Force removes a volume even if its driver fails.
	Force bool `json:"Force,omitempty"`
	// Driver, Options and Labels are for a volume to create.
	Driver  string            `json:"Driver,omitempty"`
	Options map[string]string `json:"Options,omitempty"`
	Labels  map[string]string `json:"Labels,omitempty"`
	// All also prunes volumes that have a name, except those in Keep. Filters are Docker's "label" and "label!"
	// filters.
	All     bool                `json:"All,omitempty"`
	Keep    []string            `json:"Keep,omitempty"`
	Filters map[string][]string `json:"Filters,omitempty"`
	// Tasks has IDs of tasks, Names has volumes, and Paths has paths of the machine.
	Tasks []string `json:"Tasks,omitempty"`
	Names []string `json:"Names,omitempty"`
	Paths []string `json:"Paths,omitempty"`
	// Age makes VolumesInspectTasks look back at least that far. It is no time, because the nodes' clocks may differ.
	Age time.Duration `json:"Age,omitempty"`
	// Created is Volume.Created, if VolumesFindData is about a volume that may have been created for one of Tasks.
	Created time.Time `json:"Created,omitzero"`
}

// VolumeAnswer is the result of a VolumeRequest.
type VolumeAnswer struct {
	// Volumes are all volumes of the node; after create, the new one; after prune, those that were removed.
	Volumes []EngineVolume `json:"Volumes,omitempty"`
	// Reclaimed is the number of bytes that prune freed, if the engine reports it.
	Reclaimed uint64 `json:"Reclaimed,omitempty"`
	// Users are the tasks that still use a volume, which was therefore not released or discarded.
	Users []string `json:"Users,omitempty"`
	// Links has the targets of those of VolumeRequest.Paths that lead elsewhere.
	Links map[string]string `json:"Links,omitempty"`
	// Declared and Changed answer VolumesInspectTasks.
	Declared []string `json:"Declared,omitempty"`
	Changed  bool     `json:"Changed,omitempty"`
}

// Unclaimed is the Slot of a Volume that was created directly on the node's engine, and that no task uses.
const Unclaimed = -1

// UsedDuplicate says that a service with one task used a node's duplicate of a volume last, while other nodes had one,
// too. It is stored data of 0.7 and older, which agent/migrate turns into a Claim.
type UsedDuplicate struct {
	Volume string `json:"Volume"`
	// Service is the name, so that it holds for a service that is removed and created again.
	Service string `json:"Service"`
}

// LostVolume is the data of a task on a node that was removed. The task waits until the volume is back.
type LostVolume struct {
	// Volume has the Service and Slot of the task that waits, whichever the volume was created for. For a
	// PathDirectory, its Name is the path.
	Volume
	// Node is the node's hostname.
	Node    string    `json:"Node"`
	Removed time.Time `json:"Removed"`
	// Chosen is the ID of the node whose duplicate a user has put in its place. Created is then that duplicate's
	// creation time.
	Chosen string `json:"Chosen,omitempty"`
}

// Is reports whether a node's duplicate is the chosen one, or the lost one on a machine that has joined again. The time
// of creation alone is not enough: a global service creates its volumes on all nodes in the same second.
func (l LostVolume) Is(n *Node) bool {
	v := n.Volume(l.Name)
	if v == nil || !v.Created.Equal(l.Created) {
		return false
	}
	joinedSince := !n.CreatedAt.Before(l.Removed)
	return n.ID == l.Chosen || joinedSince
}

// ReplacedBy reports whether a node's duplicate is the lost volume, or was created after the loss. Any other one is
// older.
func (l LostVolume) ReplacedBy(n *Node) bool {
	v := n.Volume(l.Name)
	createdSince := v != nil && !v.Created.Before(l.Removed.Truncate(time.Second))
	return createdSince || l.Is(n)
}

// SetVolumes replaces the node's volumes, and forgets which of those that are gone were External: a later one with the
// name has other data.
func (n *Node) SetVolumes(volumes []Volume) {
	n.Volumes = volumes
	n.External = slices.DeleteFunc(n.External, func(name string) bool { return n.Volume(name) == nil })
}

// Volume returns the node's volume with this name, or nil.
func (n *Node) Volume(name string) *Volume {
	i, found := slices.BinarySearchFunc(n.Volumes, name,
		func(v Volume, name string) int { return strings.Compare(v.Name, name) })
	if !found {
		return nil
	}
	return &n.Volumes[i]
}
