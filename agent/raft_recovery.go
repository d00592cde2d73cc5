package agent

import (
	"context"
	"errors"
	"fmt"

	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/secrets"
)

// raftRecovery rewrites a manager's raft state: after its storage has failed, and after the swarm has lost its quorum
// (force_new_cluster.go).
type raftRecovery struct {
	settings   config.Settings
	member     *member
	identity   *currentIdentity
	seal       *secrets.Sealer
	supervisor *manager.Supervisor
	client     *rpc.Client
	// otherManagers returns control addresses, and renew requests a renewal of the node's certificate.
	otherManagers func() []string
	renew         func()
}

// recoverStorage prepares the storage of a manager for another start after it failed. Sound files are used as they are,
// once there is room on the disk. Damaged ones are set aside, and the leader sends the state again, but only after it
// has removed this manager from raft: without a leader, and in a swarm of one, the damaged files are the best state
// there is.
func (r *raftRecovery) recoverStorage(ctx context.Context, failure *raft.StorageError) error {
	dir := r.settings.Path(datadir.Raft)
	if err := raft.Writable(dir); err != nil || !failure.Damaged {
		return err
	}
	managers := r.otherManagers()
	if len(managers) == 0 {
		managers = r.raftAddrs() // as far as the damaged state can be read
	}
	f := manager.Client{RPC: r.client, Managers: managers}.FindLeader(ctx, r.settings.Advertised().String())
	switch {
	case f.Leader != "":
	case f.Rejected != nil:
		r.renew() // it may be a worker by now, and the disk was too full to record that
		return f.Rejected
	default:
		return errors.New("no leader answers that could send a new copy (see docs/guides/recovery.md)")
	}
	// From here on the old files must never be used again: the others may have formed a majority without it.
	if err := r.member.setRaftDamage(failure.Error()); err != nil {
		return err
	}
	leader := manager.Client{RPC: r.client, Managers: []string{f.Leader}}
	if err := leader.LeaveRaft(ctx); err != nil {
		return fmt.Errorf("leave raft for a new copy: %w", err)
	}
	aside, err := raft.Discard(dir)
	if err != nil {
		return err
	}
	r.settings.Logger.Warn("the damaged copy of the swarm's state was put aside; the leader sends a new one", "err",
		failure, "path", aside)
	return r.member.setRaftDamage("")
}

// raftAddrs returns the managers' addresses from this manager's raft state: all other lists of them may be lost.
func (r *raftRecovery) raftAddrs() []string {
	if c := r.supervisor.Cluster(); c != nil {
		return c.Addrs()
	}
	found, err := raft.Salvage(r.settings.Path(datadir.Raft), r.seal)
	if err != nil {
		return nil // reinitialize reports it
	}
	var out []string
	for _, n := range found.Store.View().Nodes() {
		out = append(out, n.ControlAddr)
	}
	return out
}
