package api

import (
	"net/http"

	"github.com/meshswarm/meshswarm/agent/internal/control"
	"github.com/meshswarm/meshswarm/agent/internal/control/validate"
	"github.com/meshswarm/meshswarm/agent/internal/node/listen"
	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/raft/state"
)

// These types of 0.2 have moved to other packages.
//
// Deprecated: They are now internal to meshswarm, and remain for compatibility.
type (
	Authority = control.Authority
	Backend   = control.Backend
	CAChange  = control.CAChange
	Cluster   = control.Cluster
	LocalNode = control.LocalNode
	Status    = control.Status
	TCP       = listen.TCP

	CAProbe           = ownapi.CAProbe
	Change            = ownapi.Change
	DownResponse      = ownapi.DownResponse
	DryRunRequest     = ownapi.DryRunRequest
	DryRunResponse    = ownapi.DryRunResponse
	EngineAddr        = ownapi.EngineAddr
	History           = ownapi.History
	Machine           = ownapi.Machine
	NodeHistory       = ownapi.NodeHistory
	NodeStats         = ownapi.NodeStats
	PeerProbe         = ownapi.PeerProbe
	ProbeOptions      = ownapi.ProbeOptions
	Program           = ownapi.Program
	RebalanceResponse = ownapi.RebalanceResponse
	Refusal           = ownapi.Refusal
	RotateResponse    = ownapi.RotateResponse
	SecretComparison  = ownapi.SecretComparison
	ServerProbe       = ownapi.ServerProbe
	ServiceHistory    = ownapi.ServiceHistory
	ServiceStats      = ownapi.ServiceStats
	StateDigest       = ownapi.StateDigest
	Stats             = ownapi.Stats
	SwarmVolume       = ownapi.SwarmVolume
	TCPStats          = ownapi.TCPStats
	TaskStats         = ownapi.TaskStats
	Traffic           = ownapi.Traffic
	Upgrade           = ownapi.Upgrade
	Usage             = ownapi.Usage
	VolumeList        = ownapi.VolumeList
)

// These constants of 0.2 have moved to other packages.
//
// Deprecated: They are now internal to meshswarm, and remain for compatibility.
const (
	DefaultDrainTimeout   = ownapi.DefaultDrainTimeout
	DefaultUpgradeTimeout = ownapi.DefaultUpgradeTimeout
	MaxUpgradeTimeout     = ownapi.MaxUpgradeTimeout
	MinUpgradeTimeout     = ownapi.MinUpgradeTimeout
	WaitsHeader           = ownapi.WaitsHeader
	WayDirect             = ownapi.WayDirect
	WayNone               = ownapi.WayNone
	WayRelayed            = ownapi.WayRelayed
)

// These functions and errors of 0.2 have moved to other packages.
//
// Deprecated: They are now internal to meshswarm, and remain for compatibility.
var (
	CheckConfig     = validate.Config
	CheckNetwork    = validate.CheckNetwork
	CheckSecret     = validate.Secret
	CheckService    = validate.CheckService
	CheckVolume     = validate.CheckVolume
	ErrStillRunning = control.ErrStillRunning
	KeepsQuorum     = control.KeepsQuorum
	Replicas        = control.Replicas
	ServeMetrics    = listen.ServeMetrics
	ServeScrapes    = listen.ServeScrapes
)

// Types of version 0.1 that have moved or were renamed.
//
// Deprecated: Use the names on the right.
type (
	Local           = control.LocalNode
	Attached        = state.AttachedContainer
	NodeVolume      = state.EngineVolume
	AttachedNetwork = state.AttachedNetwork
	Move            = state.Move
	VolumeAnswer    = state.VolumeAnswer
	VolumeRequest   = state.VolumeRequest
)

// Spares is a name of version 0.1.
//
// Deprecated: It is now internal to meshswarm, and remains for compatibility.
var Spares = control.KeepsQuorum

// ErrElsewhere is a name of version 0.1.
//
// Deprecated: Use state.ErrNotLeader.
var ErrElsewhere = state.ErrNotLeader

// Visits is a name of version 0.1.
//
// Deprecated: Use TaskProxy.
func (s *Server) Visits() http.Handler { return s.TaskProxy() }

// fixedMember builds a Member from the fields that Config keeps for callers of version 0.2.
func (c Config) fixedMember() (Member, bool) {
	return Member{Forward: c.Forward, Authority: c.Authority, Attacher: c.Attacher, Dialer: c.Dialer,
		DescribeImage: c.DescribeImage, Backup: c.Backup, Stats: c.Stats}, true
}

func (c Config) overrides() control.Overrides {
	return control.Overrides{CheckConstraints: c.CheckConstraints, Placeable: c.Placeable, Held: c.Held,
		Explain: c.Explain, PlanRebalance: c.PlanRebalance}
}
