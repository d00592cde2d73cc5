package swarmtest

import (
	"slices"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/state"
)

// The keeper's promises keep the database serving, and the copies go on.
func TestHolderServesWithoutManager(t *testing.T) {
	runDatabase(t, oneManager, func(d database) {
		set := d.set().ID
		d.Managers[0].PowerOff()
		lost := time.Now()
		d.Throughout(3*usualWait, "the holder serves", d.servedBy(d.holder))
		source, err := d.keeper.agent.Load().volumes.Source(d.keeper.ID, set)
		d.Must(err)
		copies, err := source.Snapshots(d.Context())
		d.Must(err)
		if !slices.ContainsFunc(copies, func(h snapshot.Header) bool { return h.Time.After(lost) }) {
			d.Errorf("the keeper has no copy from the time without a manager: %+v", copies)
		}
		d.Heal()
		d.Throughout(usualWait, "the holder serves when the manager returns", d.servedBy(d.holder))
	})
}

// Clients on the holder's own machine reach it until its lease ends. What they write meanwhile becomes a fork.
func TestHolderIsCutOff(t *testing.T) {
	runDatabase(t, oneManager, func(d database) {
		d.holder.Network.Cut()
		cut := time.Now()
		d.Throughout(usualWait/2, "the holder serves on its lease", d.servedBy(d.holder))
		d.Eventually(usualWait/2, "the fence", d.servedBy())
		written := d.holder.Written("db")
		d.Eventually(failoverTime-time.Since(cut), "the failover", d.servedBy(d.keeper))
		d.Heal()
		d.wantFork(written)
	})
}

// A restarted agent has no lease. Its task waits, and goes on when there is one.
func TestHolderRestartsWithoutLease(t *testing.T) {
	runDatabase(t, oneManager, func(d database) {
		d.holder.Network.Cut()
		d.holder.Kill()
		d.holder.Start()
		d.Throughout(usualWait/2, "the fence", d.servedBy())
		d.Heal()
		d.wantNoLoss(d.holder)
		if n := len(d.Containers("db")); n != 1 {
			d.Errorf("the database has started %d times", n)
		}
	})
}

// A keeper gets five minutes to reboot. Then another node takes its place, and the volume can fail over to that one.
func TestLostKeeperIsReplaced(t *testing.T) {
	runDatabase(t, Size{Managers: 1, Workers: 3}, func(d database) {
		isReplaced := func(s *state.VolumeSet) bool { return !slices.Contains(s.Keepers, d.keeper.ID) }
		d.keeper.PowerOff()
		d.Throughout(5*time.Minute, "the holder serves", d.servedBy(d.holder))
		if set := d.set(); isReplaced(set) || len(set.Keepers) > 1 {
			d.Errorf("the keeper was replaced early")
		}
		d.AwaitSet("db", time.Minute, "another keeper", isReplaced)
		d.AwaitCopies("db")
		next := d.Node(d.set().Keepers[0])
		d.holder.PowerOff()
		d.Eventually(failoverTime, "the failover", d.servedBy(next))
	})
}

// The volume moves to its keeper with every write, and the third node gets a copy although no snapshot is due.
func TestHolderIsDrained(t *testing.T) {
	Run(t, Size{Managers: 1, Workers: 3}, func(s *Swarm) {
		spec := databaseSpec()
		spec.Labels[state.LabelVolumeEvery] = "24h"
		d := startDatabase(s, spec)
		d.Must(d.Leader().SetAvailability(d.Context(), d.holder, swarm.NodeAvailabilityDrain))
		d.wantNoLoss(d.keeper)
		d.AwaitSet("db", time.Minute, "a new copy on the third node", func(s *state.VolumeSet) bool {
			hasLeft := !slices.Contains(s.Nodes(), d.holder.ID)
			return hasLeft && len(s.Keepers) == 1 && s.Copy(s.Keepers[0]).Taken.After(s.Last.Since)
		})
		if left := d.holder.disk.list(); len(left) > 0 {
			d.Errorf("the drained node still has %v", left)
		}
	})
}
