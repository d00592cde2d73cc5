package api

import "github.com/meshswarm/meshswarm/internal/ownapi"

// These types of 0.2 have moved to other packages.
type (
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

// IngressMove is for cmd/meshswarm, until that uses ownapi.
type IngressMove = ownapi.IngressMove

// PathMoveIngress is for cmd/meshswarm, until that uses ownapi.
const PathMoveIngress = ownapi.PathMoveIngress
