package dispatch

import (
	"context"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// Types of version 0.1 that have moved or were renamed.
//
// Deprecated: Use the names on the right.
type (
	Guard         = Authorizer
	NodeVolume    = state.EngineVolume
	Outside       = ExternalCA
	Picture       = AssignmentSet
	VolumeAnswer  = state.VolumeAnswer
	VolumeRequest = state.VolumeRequest
)

// Constants of version 0.1 that have moved or were renamed.
//
// Deprecated: Use the names on the right.
const (
	VolumesCreate  = state.VolumesCreate
	VolumesList    = state.VolumesList
	VolumesPrune   = state.VolumesPrune
	VolumesRelease = state.VolumesRelease
	VolumesRemove  = state.VolumesRemove
)

// NewGuard is a name of version 0.1.
//
// Deprecated: Use NewAuthorizer.
var NewGuard = NewAuthorizer

// NodeReady reports whether `node ls` shows a node, which may be nil, as Ready.
//
// Deprecated: It remains for compatibility with version 0.1.
func NodeReady(n *state.Node) bool { return n != nil && n.Status.State == swarm.NodeStateReady }

// Known is a name of version 0.1.
//
// Deprecated: Use WaitForIndex.
func (c *Client) Known(ctx context.Context, index uint64) error { return c.WaitForIndex(ctx, index) }

// Settled is a name of version 0.1.
//
// Deprecated: Use WaitForApplied.
func (c *Client) Settled(ctx context.Context) error { return c.WaitForApplied(ctx) }

// Hears is a name of version 0.1.
//
// Deprecated: Use HasSession.
func (d *Dispatcher) Hears(nodeID string) bool { return d.HasSession(nodeID) }
