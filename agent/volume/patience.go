package volume

import (
	"context"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/state"
)

// readOffSite names the fault of a restore that is waiting for a busy store.
const readOffSite = "read the off-site store"

// failoverPatience is how long an automatic failover repeats a request to the store while a node has a copy, too. That
// copy may be older, but the service is down meanwhile.
const failoverPatience = time.Minute

// patient returns a context in which the set's change outlasts a busy off-site store, and reports why it waits. Call
// done when the change has ended.
func (s *set) patient(ctx context.Context, v *state.VolumeSet) (_ context.Context, done func()) {
	report := func(err error) { s.fault(readOffSite, err) }
	done = func() { s.fault(readOffSite, nil) }

	if s.hasFallback(v) {
		return snapshot.WithPatienceFor(ctx, failoverPatience, report), done
	}
	return snapshot.WithPatience(ctx, report), done
}

// hasFallback reports whether a change is an automatic failover that can use a keeper's copy instead of the store's.
func (s *set) hasFallback(v *state.VolumeSet) bool {
	if v.Change.Kind != state.ChangeFailover || v.Change.ByHand {
		return false
	}

	for _, keeper := range s.n.up(v.Keepers) {
		if v.Copy(keeper).Snapshot != "" {
			return true
		}
	}
	return false
}

// dependsOnStore reports whether a change has to wait for the off-site store's list of snapshots as long as its
// patience lasts: the leader has chosen the store, or a user has chosen a snapshot or a time that this node may lack.
func (s *set) dependsOnStore(ctx context.Context, c *state.HolderChange) bool {
	if c.Source == state.OffSite {
		return true
	}
	if c.Kind != state.ChangeRestore {
		return false
	}

	own, _ := offersOf(ctx, c, s.n.cfg.NodeID, s.repository()) // the search reports the error
	return !slices.ContainsFunc(own, func(o offer) bool { return o.ID == c.Snapshot && o.checkReach(c.Until) == nil })
}
