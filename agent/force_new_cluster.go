package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/state"
)

// elections is how many election timeouts other managers may take to elect a leader before the cluster counts as
// leaderless.
const elections = 5

// forceNewCluster makes this manager the only one, with its current state, after the quorum was lost. It refuses while
// any leader answers. The other managers become workers. Their old state cannot enter the swarm, because they have to
// present a worker's certificate first, which they receive when they come back.
func (r *raftRecovery) forceNewCluster(ctx context.Context, loss onLoss) error {
	if !r.identity.isManager() {
		return errors.New("this node is a worker, and only managers have the state for a new cluster: use " +
			"--force-new-cluster on a manager")
	}
	self := r.settings.Advertised().String()
	managers := manager.Client{RPC: r.client, Managers: slices.Concat(r.otherManagers(), r.raftAddrs(), []string{self})}
	f := managers.AwaitLeader(ctx, self, elections*r.settings.ElectionTimeout)
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case f.Leader != "":
		return fmt.Errorf("the swarm has a leader, at %s: nothing to force. Managers that are lost for good are "+
			"removed with `meshswarm node rm --force`", f.Leader)
	case f.Rejected != nil:
		return fmt.Errorf("this node is not a manager any more: %w: use --force-new-cluster on one that is "+
			"still one", f.Rejected)
	}
	return r.supervisor.RestartWith(func() error { return r.reinitialize(loss) })
}

// forceNewClusterAtStart makes this manager the only one if that was requested, or if a crash has interrupted it. After
// a crash the state on disk may be the old or the new one, and must not vote before that is settled. If forcing fails
// then, the state is marked as damaged: a leader that has come back meanwhile sends its own.
func (r *raftRecovery) forceNewClusterAtStart(ctx context.Context, asked bool, loss onLoss) error {
	if r.member.ForcingNewCluster {
		loss = acceptLoss // the repair has begun, so it was confirmed
	}
	if asked {
		return r.forceNewCluster(ctx, loss)
	}
	if !r.member.ForcingNewCluster {
		return nil
	}
	r.settings.Logger.Warn("this node ended while it was made the swarm's only manager: it goes on with that")
	err := r.forceNewCluster(ctx, loss)
	if err == nil || ctx.Err() != nil {
		return err
	}
	reason := "the node ended while it was made the only manager, and cannot become that now: " + err.Error()
	return r.member.setRaftDamage(reason)
}

// reinitialize rewrites the raft state with this node as the only manager. No manager may be running.
// Stored.ForcingNewCluster is set on disk during the rewrite, so that the next start notices a crash.
func (r *raftRecovery) reinitialize(loss onLoss) error {
	s := r.settings
	found, err := raft.Salvage(s.Path(datadir.Raft), r.seal)
	if err != nil {
		return fmt.Errorf("read the swarm's state: %w", err)
	}
	former, batch := soleManager(found.Store.View(), r.member.identity.NodeID(), s.Advertised().String())
	lost := lostChanges(found)
	if lost != nil {
		if loss == refuseLoss {
			return lossRefusal(lost, found.Damage, s.DataDir)
		}
		record, err := recordLoss(found.Store.View().Cluster(), *lost)
		if err != nil {
			return err
		}
		batch.Ops = append(batch.Ops, record)
	}
	if former > 0 {
		batch.Ops = withForcedGeneration(found.Store.View(), batch.Ops)
	}
	if err := found.Store.Apply(raft.NextEpoch(found.Store.Index()), batch); err != nil {
		return fmt.Errorf("begin a new cluster: %w", err)
	}
	if err := r.member.setForcingNewCluster(true); err != nil {
		return err
	}
	sole := raft.SoleManager{
		NodeID: r.member.identity.NodeID(),
		Addr:   s.Advertised().String(),
		Dir:    s.Path(datadir.Raft),
		Sealer: r.seal,
	}
	if err := raft.Reinitialize(sole, found.Store); err != nil {
		return errors.Join(err, r.member.setForcingNewCluster(false))
	}
	if err := r.member.setForcedNewCluster(); err != nil {
		return err
	}
	s.Logger.Warn("this node is the swarm's only manager now", "former", former, "open", found.Open, "lost", found.Lost)
	if found.Open > 0 {
		s.Logger.Warn("some of the last changes were not known to be agreed on by a majority: they are in force now",
			"count", found.Open)
	}
	if lost != nil {
		s.Logger.Warn("the state was damaged: what could not be read is lost", "count", found.Lost, "err", found.Damage)
	} else if found.Damage != nil {
		s.Logger.Warn("the state was damaged, and has been repaired without a loss", "err", found.Damage)
	}
	return nil
}

// soleManager returns the batch that leaves the node with this ID as the only manager, and how many managers it
// demotes. Those become workers, and are marked as Former until they have given up their manager state.
func soleManager(v state.View, id, addr string) (former int, b state.Batch) {
	b.Time = time.Now()
	for _, n := range v.Nodes() {
		next := n.Clone()
		switch {
		case n.ID == id:
			next.Role, next.Spec.Role = swarm.NodeRoleManager, swarm.NodeRoleManager
			next.Former, next.ControlAddr = false, addr
		case n.Role == swarm.NodeRoleManager || n.Spec.Role == swarm.NodeRoleManager:
			former++
			next.Role, next.Spec.Role = swarm.NodeRoleWorker, swarm.NodeRoleWorker
			next.Former, next.ControlAddr = true, ""
		default:
			continue
		}
		b.Ops = append(b.Ops, state.Op{
			Action:     state.Update,
			Object:     next,
			Expected:   n.Modified,
			SpecChange: next.Spec.Role != n.Spec.Role,
		})
	}
	for _, s := range v.VolumeSets() {
		b.Ops = append(b.Ops, state.Op{Action: state.Update, Object: s.AfterRecovery(), Expected: s.Modified})
	}
	return former, b
}

// withForcedGeneration adds a new generation to the changes of a forced new cluster. It keeps the former managers out
// of the off-site stores if they continue the old swarm.
func withForcedGeneration(v state.View, ops []state.Op) []state.Op {
	c := v.Cluster()
	if c == nil {
		return ops
	}

	for _, op := range ops {
		if changed, isCluster := op.Object.(*state.Cluster); isCluster {
			changed.ForceGeneration()
			return ops
		}
	}

	next := c.Clone()
	next.ForceGeneration()
	return append(ops, state.Op{Action: state.Update, Object: next, Expected: c.Modified, SpecChange: true})
}
