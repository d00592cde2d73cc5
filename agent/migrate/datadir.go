package migrate

import (
	"fmt"

	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/state"
)

// DataDir converts a node's data directory. Programs from before the last release refuse it afterwards, so the caller
// first makes sure that the node's swarm no longer runs one (IsBelowOldest).
func DataDir(dir string) error {
	// The level comes first: an old program would ignore the files that it does not know, such as raft's tail.
	if err := raiseNodeLevel(dir); err != nil {
		return fmt.Errorf("record the swarm's level in %s: %w", dir, err)
	}
	return engineDir(dir)
}

// LockedDataDir is DataDir for a locked manager, which cannot ask its swarm yet. It converts only what the node opens
// without its key.
func LockedDataDir(dir string) error { return engineDir(dir) }

// IsBelowOldest reports whether a directory belongs to a member that has last seen its swarm below state.Oldest. The
// swarm may have been upgraded since, while the node was down.
func IsBelowOldest(dir string) bool {
	stored, err := config.Load(dir) // the node's start reports the error
	return err == nil && datadir.IsMember(dir) && stored.Level < state.Oldest
}

func raiseNodeLevel(dir string) error {
	if !IsBelowOldest(dir) {
		return nil
	}

	stored, err := config.Load(dir)
	if err != nil {
		return err
	}
	stored.Level = state.Oldest
	return stored.Save(dir)
}
