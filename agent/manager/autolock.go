package manager

import (
	"context"
	"time"

	"github.com/meshswarm/meshswarm/agent/manager/dispatch"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

// autolockRetry is the pause after a failed attempt to seal the key: until it succeeds, the key may be on disk in
// clear.
const autolockRetry = time.Second

// keepAutolock keeps this manager's key on disk sealed as the cluster's spec demands.
func (m *Manager) keepAutolock(ctx context.Context) error {
	return reconcileLoop(ctx, m.store, autolockRetry, func(c state.Change) bool {
		_, ok := c.New.(*state.Cluster)
		return ok
	}, func(context.Context) (again bool) {
		done, err := applyAutolock(m.Identity().Lock(), m.Lock, m.store.View().Cluster(), m.raft.Serves())
		if err != nil {
			m.Logger.Error("seal this manager's key with the swarm's unlock key", "err", err)
		}
		return !done
	})
}

// applyAutolock seals a manager's key as the cluster's state demands, and reports whether that is done. A follower
// whose current lock is newer than the state is still replaying old log entries, so it keeps its lock and is not done.
// On the leader the state wins whatever its version, because it may come from a backup.
func applyAutolock(
	current secrets.Lock, lock func(secrets.Lock) error, c *state.Cluster, leads bool,
) (done bool, err error) {
	if c == nil {
		return true, nil // called again when there is a cluster
	}
	l, err := dispatch.LockOf(c)
	if err != nil {
		return false, err
	}
	if !leads && l.Version < current.Version {
		return false, nil
	}
	err = lock(l)
	return err == nil, err
}
