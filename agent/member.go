package agent

import (
	"errors"
	"fmt"
	"os"
	"sync"

	"github.com/meshswarm/meshswarm/agent/config"
	"github.com/meshswarm/meshswarm/agent/internal/datadir"
	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/secrets"
)

// member is this node as a member of its swarm: its identity, and what it needs to resume.
type member struct {
	// mu is held while the persistent state is changed and written; its Managers never change.
	mu sync.Mutex
	config.Stored
	identity *secrets.Identity
	// creating is set while the swarm is new and its first log entry is not written yet.
	creating *manager.NewSwarm
	// created: this start created the swarm. resumed: the node was a member before.
	created, resumed bool
}

// keepFlags writes the persistent state with the flags of this start.
func (m *member) keepFlags(s config.Settings) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if s.MachineName { // the machine may have another one by now
		s.Hostname = ""
	}
	m.Remember(s.Config)
	if err := m.Stored.Save(s.DataDir); err != nil {
		return fmt.Errorf("keep the membership: %w", err)
	}
	return nil
}

// NewSwarm returns what the first log entry is made of, nil if this node has none to write.
func (m *member) newSwarm() *manager.NewSwarm {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.creating
}

// ensureJoined calls setJoined unless that was done before.
func (m *member) ensureJoined(s config.Settings) error {
	m.mu.Lock()
	in := m.RaftMember
	m.mu.Unlock()
	if in {
		return nil
	}
	return m.setJoined(s)
}

// setJoined records that the node is a member of raft. From here on the swarm's creator is a member on disk.
func (m *member) setJoined(s config.Settings) error {
	m.mu.Lock()
	first := m.creating != nil
	m.RaftMember, m.creating = true, nil
	m.mu.Unlock()
	if first {
		return m.save(s)
	}
	return m.keepFlags(s) // the certificate may have been renewed since
}

// removeManagerState deletes the node's manager state after a demotion.
func (m *member) removeManagerState(s config.Settings) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.RaftMember || m.RaftDamage != "" || m.ForcingNewCluster {
		m.RaftMember, m.RaftDamage, m.ForcingNewCluster = false, "", false
		if err := m.Stored.Save(s.DataDir); err != nil {
			return fmt.Errorf("keep the membership: %w", err)
		}
	}
	for _, dir := range append(raft.SiblingDirs(s.Path(datadir.Raft)), s.Path(datadir.Raft)) {
		if err := os.RemoveAll(dir); err != nil {
			return fmt.Errorf("remove the manager's state: %w", err)
		}
	}
	return nil
}

// save writes the membership to disk: from here on the node resumes it.
func (m *member) save(s config.Settings) error {
	if err := m.keepFlags(s); err != nil {
		return err
	}
	if err := m.identity.Save(s.Path(datadir.Certs)); err != nil {
		return fmt.Errorf("keep the node's certificate: %w", err)
	}
	return nil
}

// setLevel records the swarm's level on disk: an older program must not start with this node's data.
func (m *member) setLevel(s config.Settings, level int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.Level == level {
		return
	}
	m.Level = level
	if err := m.Stored.Save(s.DataDir); err != nil {
		s.Logger.Warn("keep the swarm's level on disk", "err", err)
	}
}

// setRaftDamage records on disk that the manager's raft files cannot be used, and why. An empty reason means that the
// files are gone and the node is not a member of raft.
func (m *member) setRaftDamage(s config.Settings, why string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.RaftDamage, m.ForcingNewCluster = why, false
	if why == "" {
		m.RaftMember = false
	}
	if err := m.Stored.Save(s.DataDir); err != nil {
		return fmt.Errorf("keep the membership: %w", err)
	}
	return nil
}

// setForcingNewCluster records on disk whether a new cluster is being made from this manager's state.
func (m *member) setForcingNewCluster(s config.Settings, begins bool) error {
	m.mu.Lock()
	m.ForcingNewCluster = begins
	m.mu.Unlock()
	return m.keepFlags(s)
}

// setForcedNewCluster records on disk that the new cluster exists.
func (m *member) setForcedNewCluster(s config.Settings) error {
	m.mu.Lock()
	m.ForcingNewCluster, m.RaftDamage, m.RaftMember = false, "", true
	m.mu.Unlock()
	return m.keepFlags(s)
}

// raftDamage returns what an earlier start found wrong with the manager's raft files, nil if they are sound.
func (m *member) raftDamage(s config.Settings) *raft.StorageError {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.RaftDamage == "" {
		return nil
	}
	err := errors.New(m.RaftDamage)
	return &raft.StorageError{File: s.Path(datadir.Raft), Doing: "use the swarm's state", Damaged: true, Err: err}
}
