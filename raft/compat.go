package raft

import "github.com/meshswarm/meshswarm/raft/state"

// Types of version 0.1 that have moved or were renamed.
//
// Deprecated: Use the names on the right.
type (
	Member = state.Member
	Sole   = SoleManager
)

// Errors and functions of version 0.1 that have moved or were renamed.
//
// Deprecated: Use the names on the right.
var (
	Beside       = SiblingDirs
	Plant        = Reinitialize
	ErrNotLeader = state.ErrNotLeader
	ErrTooLarge  = state.ErrTooLarge
)
