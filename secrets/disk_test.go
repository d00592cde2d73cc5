package secrets

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/durable"
)

func TestSaveLoad(t *testing.T) {
	a := mustAuthority(t)
	i := mustIdentity(t, a, "node1", RoleManager, time.Now(), time.Hour)
	dir := filepath.Join(t.TempDir(), "certs")
	if _, err := LoadIdentity(dir, nil); !errors.Is(err, os.ErrNotExist) {
		t.Fatalf("nothing there: %v", err)
	}
	if err := i.Save(dir); err != nil {
		t.Fatal(err)
	}
	got, err := LoadIdentity(dir, nil)
	if err != nil {
		t.Fatal(err)
	}
	if got.Peer() != i.Peer() || !slices.EqualFunc(got.StorageKeys(), i.StorageKeys(), bytes.Equal) {
		t.Error("loaded another identity")
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	if len(entries) != 3 {
		t.Errorf("%d files", len(entries))
	}
	for _, e := range entries {
		if info, err := e.Info(); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s has mode %v, %v", e.Name(), info.Mode(), err)
		}
	}
	if info, _ := os.Stat(dir); info.Mode().Perm() != 0o700 {
		t.Errorf("directory has mode %v", info.Mode())
	}
}

func renew(t *testing.T, a *Authority, i *Identity, role Role) *Identity {
	t.Helper()
	key, csr, err := NewKey()
	if err != nil {
		t.Fatal(err)
	}
	cert, err := a.Sign(csr, i.NodeID(), i.SwarmID(), role, time.Hour, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	next, err := i.Renewed(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	return next
}

func TestRenewedKeepsStorageKey(t *testing.T) {
	a := mustAuthority(t)
	i := mustIdentity(t, a, "node1", RoleWorker, time.Now(), time.Hour)
	dir := t.TempDir()
	if err := i.Save(dir); err != nil {
		t.Fatal(err)
	}
	next := renew(t, a, i, RoleManager)
	if err := next.Save(dir); err != nil {
		t.Fatal(err)
	}
	got, err := LoadIdentity(dir, nil)
	if err != nil {
		t.Fatal(err)
	}
	if got.Role() != RoleManager || !slices.EqualFunc(got.StorageKeys(), i.StorageKeys(), bytes.Equal) {
		t.Error("renewal lost role or storage key")
	}
	key, csr, err := NewKey()
	if err != nil {
		t.Fatal(err)
	}
	cert, err := a.Sign(csr, "node2", "swarm1", RoleWorker, time.Hour, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := i.Renewed(cert, key); !errors.Is(err, ErrForeign) {
		t.Errorf("renewed into another node: %v", err)
	}
}

// TestSaveIsCrashSafe: a crash at any step of Save leaves either the old or the new identity.
func TestSaveIsCrashSafe(t *testing.T) {
	a := mustAuthority(t)
	old := mustIdentity(t, a, "node1", RoleWorker, time.Now(), time.Hour)
	next := renew(t, a, old, RoleManager)
	steps := []struct {
		name  string
		files map[string][]byte
		want  Role
	}{
		{"key written", map[string][]byte{nextKeyFile: next.keyPEM}, RoleWorker},
		{"certificate changed", map[string][]byte{nextKeyFile: next.keyPEM, certFile: next.certPEM}, RoleManager},
	}
	for _, step := range steps {
		t.Run(step.name, func(t *testing.T) {
			dir := t.TempDir()
			if err := old.Save(dir); err != nil {
				t.Fatal(err)
			}
			for name, data := range step.files {
				if err := durable.WriteFile(filepath.Join(dir, name), data); err != nil {
					t.Fatal(err)
				}
			}
			for range 2 { // the repair must last
				got, err := LoadIdentity(dir, nil)
				if err != nil {
					t.Fatal(err)
				}
				if got.Role() != step.want {
					t.Errorf("role %s", got.Role())
				}
			}
		})
	}
}

func TestLoadDamaged(t *testing.T) {
	a := mustAuthority(t)
	i := mustIdentity(t, a, "node1", RoleWorker, time.Now(), time.Hour)
	for _, name := range []string{rootFile, certFile, keyFile} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			if err := i.Save(dir); err != nil {
				t.Fatal(err)
			}
			if err := os.Remove(filepath.Join(dir, name)); err != nil {
				t.Fatal(err)
			}
			_, err := LoadIdentity(dir, nil)
			if err == nil || errors.Is(err, os.ErrNotExist) || !strings.Contains(err.Error(), "join again") {
				t.Errorf("missing file: %v", err)
			}
			if err := os.WriteFile(filepath.Join(dir, name), []byte("garbage"), 0o600); err != nil {
				t.Fatal(err)
			}
			if _, err := LoadIdentity(dir, nil); err == nil || !strings.Contains(err.Error(), "join again") {
				t.Errorf("garbage: %v", err)
			}
		})
	}
}
