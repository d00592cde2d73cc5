package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/meshswarm/meshswarm/agent/internal/datadir"
	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/raft"
)

// otherManagers returns the control addresses of the other managers, as far as this node knows.
func (m *membership) otherManagers() []string {
	self := m.settings.Advertised().String()
	return slices.DeleteFunc(m.managers(), func(a string) bool { return a == self })
}

// recoverStorage prepares the storage of a manager for another start after it failed. Sound files are used as they are,
// once there is room on the disk. Damaged ones are set aside, and the leader sends a new copy, but only after it has
// removed this manager from raft: without a leader, and in a swarm of one, the damaged files are the best copy
// there is.
func (m *membership) recoverStorage(ctx context.Context, failure *raft.StorageError) error {
	dir := m.settings.Path(datadir.Raft)
	if err := raft.Writable(dir); err != nil || !failure.Damaged {
		return err
	}
	managers := m.otherManagers()
	if len(managers) == 0 {
		managers = m.raftAddrs() // as far as the damaged state can be read
	}
	f := manager.Client{RPC: m.client, Managers: managers}.FindLeader(ctx, m.settings.Advertised().String())
	switch {
	case f.Leader != "":
	case f.Rejected != nil:
		m.renewer.Renew() // it may be a worker by now, and the disk was too full to record that
		return f.Rejected
	default:
		return errors.New("no leader answers that could send a new copy (see docs/recovery.md)")
	}
	// From here on the old copy must never be used again: the others may have formed a majority without it.
	if err := m.member.setRaftDamage(failure.Error()); err != nil {
		return err
	}
	leader := manager.Client{RPC: m.client, Managers: []string{f.Leader}}
	if err := leader.LeaveRaft(ctx); err != nil {
		return fmt.Errorf("leave raft for a new copy: %w", err)
	}
	aside, err := raft.Discard(dir)
	if err != nil {
		return err
	}
	m.settings.Logger.Warn("the damaged copy of the swarm's state was put aside; the leader sends a new one", "err",
		failure, "path", aside)
	return m.member.setRaftDamage("")
}
