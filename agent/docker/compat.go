package docker

import (
	"context"

	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/raft/state"
)

// Types of version 0.1 that have moved or were renamed.
//
// Deprecated: Use the names on the right.
type (
	Attachment = state.AttachedContainer
	Volume     = state.EngineVolume
)

// Constants of version 0.1 that have moved or were renamed.
//
// Deprecated: Use the names on the right.
const (
	LabelHost    = state.LabelHost
	LabelNode    = state.LabelNode
	LabelSandbox = state.LabelSandbox
	LabelService = state.LabelService
	LabelSlot    = state.LabelSlot
	LabelSwarm   = state.LabelSwarm
	LabelTask    = state.LabelTask
)

// Functions of version 0.1 that have moved or were renamed.
//
// Deprecated: Use the names on the right.
var (
	AskEngine = InspectEngine
	Usage     = CgroupStats
)

// MakeVolume is a name of version 0.1.
//
// Deprecated: Use CreateVolume.
func (e *Executor) MakeVolume(ctx context.Context, o volume.CreateOptions) (state.EngineVolume, error) {
	return e.CreateVolume(ctx, o)
}
