package dispatch

import (
	"fmt"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

// LockOf returns the lock that seals the managers' keys, from the swarm's state.
func LockOf(c *state.Cluster) (secrets.Lock, error) {
	l := secrets.Lock{Version: c.LockVersion}
	if c.UnlockKey == "" {
		return l, nil
	}
	var err error
	if l.Key, err = secrets.ParseUnlockKey(c.UnlockKey); err != nil {
		return l, fmt.Errorf("read the swarm's unlock key: %w", err)
	}
	return l, nil
}

// lockFor returns the lock that is sent to a node with its certificate, so that a manager can seal its key before it
// receives any of the swarm's data. For a worker the lock is empty.
func lockFor(c *state.Cluster, role swarm.NodeRole) (secrets.Lock, error) {
	if !isManager(role) {
		return secrets.Lock{}, nil
	}
	return LockOf(c)
}
