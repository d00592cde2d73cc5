package agent

import (
	"log/slog"
	"os"
	"testing"

	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/secrets/secretstest"
)

// What seals a manager's key outlives renewals, also one that began before the lock changed; a worker's key is never
// sealed.
func TestIdentityLock(t *testing.T) {
	authority := secretstest.Authority(t)
	renewed := func(id *secrets.Identity, role secrets.Role) *secrets.Identity {
		t.Helper()
		key, csr, err := secrets.NewKey()
		if err != nil {
			t.Fatal(err)
		}
		cert, err := authority.Sign(csr, id.NodeID(), id.SwarmID(), role, secrets.DefaultValidity, id.Issued())
		if err != nil {
			t.Fatal(err)
		}
		next, err := id.Renewed(cert, key)
		if err != nil {
			t.Fatal(err)
		}
		return next
	}
	id := secretstest.Identity(t, authority, "node1", secrets.RoleManager)
	seal, err := secrets.NewSealer(id.StorageKeys()...)
	if err != nil {
		t.Fatal(err)
	}
	supervisor := manager.NewSupervisor(manager.SupervisorConfig{
		RemoveState: func() error { return nil },
		Logger:      slog.New(slog.DiscardHandler),
	})
	b := newCurrentIdentity(id, t.TempDir(), seal, supervisor, func() {})
	old := seal.Seal(nil, []byte("old"))

	key, err := secrets.NewSealKey()
	if err != nil {
		t.Fatal(err)
	}
	lock := secrets.Lock{Key: key, Version: 1}
	late := renewed(b.get(), secrets.RoleManager)
	if err := os.WriteFile(b.dir+".x", nil, 0o600); err != nil { // a directory that cannot be made
		t.Fatal(err)
	}
	dir := b.dir
	b.dir = dir + ".x/certificates"
	if err := b.lock(lock); err == nil || b.get().Lock().On() {
		t.Errorf("a key that was not sealed: %v", err)
	}
	b.dir = dir
	if err := b.lock(lock); err != nil {
		t.Fatal(err)
	}
	if err := b.replace(late); err != nil {
		t.Fatal(err)
	}
	if _, err := secrets.LoadIdentity(b.dir, nil); err == nil || !b.get().Lock().Equal(lock) {
		t.Errorf("after a late renewal: %v, %v", b.get().Lock(), err)
	}
	on, err := secrets.LoadIdentity(b.dir, key)
	if err != nil {
		t.Fatal(err)
	}
	restarted, err := secrets.NewSealer(on.StorageKeys()...)
	if err != nil {
		t.Fatal(err)
	}
	for _, sealed := range [][]byte{old, seal.Seal(nil, []byte("new"))} {
		if _, err := restarted.Open(nil, sealed); err != nil {
			t.Errorf("the next start does not read what was written: %v", err)
		}
	}

	if err := b.replace(renewed(b.get(), secrets.RoleWorker)); err != nil {
		t.Fatal(err)
	}
	if err := b.lock(secrets.Lock{Key: key, Version: 2}); err != nil { // by a manager that is about to stop
		t.Fatal(err)
	}
	if w, err := secrets.LoadIdentity(b.dir, nil); err != nil || w.Role() != secrets.RoleWorker || w.Lock().On() {
		t.Errorf("a worker's key: %v, %v", w, err)
	}
}
