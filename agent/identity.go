package agent

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/secrets"
)

// currentIdentity is the node's current certificate, which is renewed while the node runs.
type currentIdentity struct {
	dir        string
	supervisor *manager.Supervisor
	// seal encrypts the node's files with the identity's storage keys.
	seal *secrets.Sealer
	// replaced is called after the certificate has changed, to reopen the connections that use the old one.
	replaced func()

	mu sync.Mutex
	// saved is the identity on disk. It differs from the current one only while a manager becomes a worker: the manager
	// stops between the two changes.
	saved   *secrets.Identity
	current atomic.Pointer[secrets.Identity]
}

func newCurrentIdentity(
	id *secrets.Identity, dir string, seal *secrets.Sealer, s *manager.Supervisor, replaced func(),
) *currentIdentity {
	c := &currentIdentity{dir: dir, supervisor: s, seal: seal, replaced: replaced, saved: id}
	c.current.Store(id)
	return c
}

func (c *currentIdentity) get() *secrets.Identity { return c.current.Load() }

// isManager reports whether the node is a manager according to its certificate.
func (c *currentIdentity) isManager() bool { return c.get().Role() == secrets.RoleManager }

// unlockKey returns the key that the identity on disk is sealed with, nil if there is none.
func (c *currentIdentity) unlockKey() []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.saved.Lock().Key
}

// replace saves a renewed certificate, then uses it, and starts or stops the manager to match its role. A worker's
// certificate is only presented after the manager has stopped and its state is deleted, because the leader takes that
// certificate as proof that the node has no old raft state.
func (c *currentIdentity) replace(id *secrets.Identity) error {
	toManager := id.Role() == secrets.RoleManager
	c.mu.Lock()
	var err error
	if now := c.saved.Lock(); toManager && id.Lock().Version < now.Version { // it has changed since the renewal began
		id, err = id.WithLock(now)
	}
	if err == nil {
		err = c.keep(id)
	}
	if err == nil && toManager {
		c.current.Store(c.saved)
	}
	c.mu.Unlock()
	if err != nil {
		return err
	}
	if toManager {
		c.supervisor.Enable()
	} else {
		if err := c.supervisor.Disable(); err != nil { // not with mu held: a manager that stops may call lock
			return fmt.Errorf("become a worker: %w", err)
		}
		c.mu.Lock()
		c.current.Store(c.saved)
		c.mu.Unlock()
	}
	c.replaced()
	return nil
}

// lock seals a manager's key on disk with the swarm's current unlock key, or unseals it if there is none.
func (c *currentIdentity) lock(l secrets.Lock) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.saved.Role() != secrets.RoleManager || c.saved.Lock().Equal(l) {
		return nil
	}
	id, err := c.saved.WithLock(l)
	if err != nil {
		return err
	}
	if err := c.keep(id); err != nil {
		return err
	}
	c.current.Store(id)
	return nil
}

// keep saves an identity; mu is held. No file is sealed with a new storage key before that key is on disk.
func (c *currentIdentity) keep(id *secrets.Identity) error {
	if err := id.Save(c.dir); err != nil {
		return err
	}
	c.saved = id
	return c.seal.SetKeys(id.StorageKeys())
}

// trust saves the root certificates that the node has to trust, then trusts no others.
func (c *currentIdentity) trust(rootsPEM []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	old := c.saved
	id, err := old.WithRoots(rootsPEM)
	if err != nil {
		return fmt.Errorf("trust the swarm's new authority: %w", err)
	}
	if err := c.keep(id); err != nil {
		return err
	}
	c.current.CompareAndSwap(old, id) // otherwise replace stores it when the manager has stopped
	return nil
}
