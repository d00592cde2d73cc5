package sched

import (
	"github.com/meshswarm/meshswarm/raft/state"
	"github.com/meshswarm/meshswarm/sched/assign"
)

// Types of version 0.1 that have moved or were renamed.
//
// Deprecated: Use the names on the right.
type (
	Assigner     = assign.Assigner
	Move         = state.Move
	Picture      = assign.Set
	Rows         = assign.Rows
	Subscription = assign.Subscription
	Update       = assign.Update
)

// Constants of version 0.1 that have moved or were renamed.
//
// Deprecated: Use the names on the right.
const (
	LeastTimeout    = state.MinUpdateTimeout
	RebalanceAuto   = state.RebalanceAuto
	RebalanceLabel  = state.LabelRebalance
	TimeoutLabel    = state.LabelUpdateTimeout
	VolumeWaitLabel = state.LabelVolumeWait
)

// Functions of version 0.1 that have moved or were renamed.
//
// Deprecated: Use the names on the right.
var (
	AssignedNetwork = assign.Network
	IsShare         = assign.IsShare
	NewAssigner     = assign.NewAssigner
	NewPicture      = assign.NewSet
	Patch           = assign.Patch
)
