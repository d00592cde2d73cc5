package agent

import (
	"errors"
	"fmt"
	"os"
	"sync"

	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/secrets"
)

// member is this node as a member of its swarm: its identity, and what it needs to resume.
type member struct {
	// mu is held while the persistent state is changed and written; its Managers never change.
	mu sync.Mutex
	config.Stored
	settings config.Settings
	identity *secrets.Identity
	// creating is set while the swarm is new and its first log entry is not written yet.
	creating *manager.NewSwarm
	// created: this start created the swarm. resumed: the node was a member before.
	created, resumed bool
}

// update changes the persistent state, and writes it.
func (m *member) update(change func()) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	change()
	if err := m.Save(m.settings.DataDir); err != nil {
		return fmt.Errorf("keep the membership: %w", err)
	}
	return nil
}

// keepFlags applies a change to the persistent state, and writes it together with the flags of this start.
func (m *member) keepFlags(change func()) error {
	c := m.settings.Config
	if m.settings.MachineName { // the machine may be renamed before the next start
		c.Hostname = ""
	}
	return m.update(func() { change(); m.Remember(c) })
}

// newSwarm returns the content of a new swarm's first raft entry, or nil if this node has no such entry to write.
func (m *member) newSwarm() *manager.NewSwarm {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.creating
}

// setJoined records that the node is a member of raft. The node that creates a swarm only writes its membership to disk
// at this point.
func (m *member) setJoined() error {
	m.mu.Lock()
	was, first := m.RaftMember, m.creating != nil
	m.RaftMember = true
	m.creating = nil
	m.mu.Unlock()
	switch {
	case was:
		return nil
	case first:
		return m.save()
	}
	return m.keepFlags(func() {}) // the certificate may have been renewed since
}

// removeManagerState deletes the node's manager state after a demotion.
func (m *member) removeManagerState() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.RaftMember || m.RaftDamage != "" || m.ForcingNewCluster {
		m.RaftMember = false
		m.RaftDamage = ""
		m.ForcingNewCluster = false
		if err := m.Save(m.settings.DataDir); err != nil {
			return fmt.Errorf("keep the membership: %w", err)
		}
	}
	own := m.settings.Path(datadir.Raft)
	for _, dir := range append(raft.SiblingDirs(own), own) {
		if err := os.RemoveAll(dir); err != nil {
			return fmt.Errorf("remove the manager's state: %w", err)
		}
	}
	return nil
}

// save writes the membership to disk: from here on the node resumes it.
func (m *member) save() error {
	if err := m.keepFlags(func() {}); err != nil {
		return err
	}
	if err := m.identity.Save(m.settings.Path(datadir.Certs)); err != nil {
		return fmt.Errorf("keep the node's certificate: %w", err)
	}
	return nil
}

// level returns the swarm's level, as far as the node knows.
func (m *member) level() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.Level
}

// setLevel records the swarm's level on disk, because an older binary must not start with this node's data.
func (m *member) setLevel(level int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.Level == level {
		return
	}
	m.Level = level
	if err := m.Save(m.settings.DataDir); err != nil {
		m.settings.Logger.Warn("keep the swarm's level on disk", "err", err)
	}
}

// setRaftDamage records on disk that the manager's raft files cannot be used, and why. An empty reason means that the
// files are gone and the node is not a member of raft.
func (m *member) setRaftDamage(why string) error {
	return m.update(func() {
		m.RaftDamage = why
		m.ForcingNewCluster = false
		if why == "" {
			m.RaftMember = false
		}
	})
}

// setForcingNewCluster records on disk whether a new cluster is being made from this manager's state.
func (m *member) setForcingNewCluster(begins bool) error {
	return m.keepFlags(func() { m.ForcingNewCluster = begins })
}

// setForcedNewCluster records on disk that the new cluster exists.
func (m *member) setForcedNewCluster() error {
	return m.keepFlags(func() { m.ForcingNewCluster, m.RaftDamage, m.RaftMember = false, "", true })
}

// raftDamage returns what an earlier start found wrong with the manager's raft files, nil if they are sound.
func (m *member) raftDamage() *raft.StorageError {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.RaftDamage == "" {
		return nil
	}
	dir := m.settings.Path(datadir.Raft)
	err := errors.New(m.RaftDamage)
	return &raft.StorageError{File: dir, Doing: "use the swarm's state", Damaged: true, Err: err}
}
