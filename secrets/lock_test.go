package secrets

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/durable"
)

func mustLock(t testing.TB, i *Identity, l Lock) *Identity {
	t.Helper()
	next, err := i.WithLock(l)
	if err != nil {
		t.Fatal(err)
	}
	return next
}

func newLock(t testing.TB, version uint64) Lock {
	t.Helper()
	key, err := NewSealKey()
	if err != nil {
		t.Fatal(err)
	}
	return Lock{key, version}
}

// secretsOf returns the texts that must not be in any file of a locked manager.
func secretsOf(i *Identity) []string {
	lines := strings.Split(string(i.keyPEM), "\n")
	list := []string{lines[len(lines)-3]} // of the private key
	for _, v := range i.keys.headers() {
		if len(v) > 8 {
			list = append(list, strings.Split(v, ",")...)
		}
	}
	return list
}

func searchFiles(t *testing.T, dir string, texts []string) {
	t.Helper()
	files, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		data, err := os.ReadFile(filepath.Join(dir, f.Name()))
		if err != nil {
			t.Fatal(err)
		}
		for _, text := range texts {
			if bytes.Contains(data, []byte(text)) {
				t.Errorf("%s contains an unsealed key", f.Name())
			}
		}
	}
}

// TestLock: a locked manager's files contain no unsealed key, and only the unlock key opens them.
func TestLock(t *testing.T) {
	a := mustAuthority(t)
	open := mustIdentity(t, a, "node1", RoleManager, time.Now(), time.Hour)
	dir := filepath.Join(t.TempDir(), "node[1]") // as a pattern, this name would not match itself
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	// The temporary file of an interrupted Save.
	if err := os.WriteFile(filepath.Join(dir, "."+nextKeyFile+".123"), open.keyPEM, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := open.Save(dir); err != nil {
		t.Fatal(err)
	}
	lock := newLock(t, 1)
	locked := mustLock(t, open, lock)
	if err := locked.Save(dir); err != nil {
		t.Fatal(err)
	}
	searchFiles(t, dir, secretsOf(locked))
	if _, err := LoadIdentity(dir, nil); !errors.Is(err, ErrLocked) {
		t.Errorf("without a key: %v", err)
	}
	if _, err := LoadIdentity(dir, newLock(t, 1).Key); !errors.Is(err, ErrUnlockKey) {
		t.Errorf("with another key: %v", err)
	}
	got, err := LoadIdentity(dir, lock.Key)
	if err != nil {
		t.Fatal(err)
	}
	if !got.Lock().Equal(lock) || !slices.EqualFunc(got.StorageKeys(), locked.StorageKeys(), bytes.Equal) {
		t.Errorf("%v with %d storage keys", got.Lock(), len(got.StorageKeys()))
	}
	if p, err := LoadPeer(dir); err != nil || p.NodeID != "node1" {
		t.Errorf("its certificate: %v, %v", p, err)
	}
	// New data is sealed with a key that was never on disk unsealed. The old data still opens.
	before, _ := NewSealer(open.StorageKeys()...)
	after, _ := NewSealer(got.StorageKeys()...)
	if plain, err := after.Open(nil, before.Seal(nil, []byte("old"))); err != nil || string(plain) != "old" {
		t.Errorf("%q, %v", plain, err)
	}
	if _, err := before.Open(nil, after.Seal(nil, []byte("new"))); !errors.Is(err, ErrSealed) {
		t.Errorf("the old key opens new data: %v", err)
	}
	// A renewed identity stays locked; that of a worker does not.
	if next := renew(t, a, got, RoleManager); !next.Lock().Equal(lock) {
		t.Errorf("renewed: %v", next.Lock())
	}
	if next := renew(t, a, got, RoleWorker); next.Lock().On() || len(next.StorageKeys()) != 2 {
		t.Errorf("demoted: %v", next.Lock())
	}
	text := fmt.Sprintf("%v %+v %#v %v", lock, lock, lock, locked)
	if strings.Contains(text, string(lock.Key)) || strings.Contains(text, fmt.Sprint(lock.Key)) {
		t.Errorf("printed: %s", text)
	}
}

// TestLockIsCrashSafe: after a crash during a change of the lock, the change is complete or has not begun. The old or
// the new unlock key opens the identity, or no key is needed if either state is unlocked.
func TestLockIsCrashSafe(t *testing.T) {
	a := mustAuthority(t)
	plain := mustIdentity(t, a, "node1", RoleManager, time.Now(), time.Hour)
	one := mustLock(t, plain, newLock(t, 1))
	worker := mustIdentity(t, a, "node2", RoleWorker, time.Now(), time.Hour)
	for name, change := range map[string]struct{ from, to *Identity }{
		"lock":               {plain, one},
		"another key":        {one, mustLock(t, one, newLock(t, 2))},
		"unlock":             {one, mustLock(t, one, Lock{Version: 2})},
		"renewal":            {one, renew(t, a, one, RoleManager)},
		"lock and renewal":   {plain, renew(t, a, one, RoleManager)},
		"unlock and renewal": {one, renew(t, a, mustLock(t, one, Lock{Version: 2}), RoleManager)},
		"demotion":           {one, renew(t, a, one, RoleWorker)},
		"promotion":          {worker, mustLock(t, renew(t, a, worker, RoleManager), newLock(t, 3))},
	} {
		for steps := range 4 {
			t.Run(fmt.Sprintf("%s/%d", name, steps), func(t *testing.T) {
				dir := t.TempDir()
				if err := change.from.Save(dir); err != nil {
					t.Fatal(err)
				}
				key, err := change.to.sealKey()
				if err != nil {
					t.Fatal(err)
				}
				for _, step := range []func() error{
					func() error { return os.WriteFile(filepath.Join(dir, "."+nextKeyFile+".1"), key, 0o600) },
					func() error { return durable.WriteFile(filepath.Join(dir, nextKeyFile), key) },
					func() error { return durable.WriteFile(filepath.Join(dir, certFile), change.to.certPEM) },
				}[:steps] {
					if err := step(); err != nil {
						t.Fatal(err)
					}
				}
				// Once the lock is on disk, there is no unsealed key, even before the manager is unlocked.
				if _, err := LoadIdentity(dir, nil); isLocked(err) && change.to.Lock().On() {
					searchFiles(t, dir, secretsOf(change.to))
				}
				opened := false
				for _, unlock := range [][]byte{nil, change.to.Lock().Key, change.from.Lock().Key} {
					i, err := LoadIdentity(dir, unlock)
					if err != nil {
						if !errors.Is(err, ErrLocked) && !errors.Is(err, ErrUnlockKey) {
							t.Fatal(err)
						}
						continue
					}
					opened = true
					if !i.Lock().Equal(change.from.Lock()) && !i.Lock().Equal(change.to.Lock()) {
						t.Errorf("opened with %v", i.Lock())
					}
					if err := change.to.Save(dir); err != nil { // as the node does next
						t.Fatal(err)
					}
					break
				}
				if !opened {
					t.Fatal("no key opens it")
				}
				if change.to.Lock().On() {
					searchFiles(t, dir, secretsOf(change.to))
				}
				if _, err := LoadIdentity(dir, change.to.Lock().Key); err != nil {
					t.Error(err)
				}
			})
		}
	}
}

// TestFullKeyring: after very many locks, data that old keys have sealed still opens, and the key file can still be
// read.
func TestFullKeyring(t *testing.T) {
	i := mustIdentity(t, mustAuthority(t), "node1", RoleManager, time.Now(), time.Hour)
	first, _ := NewSealer(i.StorageKeys()...)
	old := first.Seal(nil, nil)
	var lock Lock
	for v := range uint64(maxStorageKeys + 3) {
		lock = newLock(t, 2*v+2)
		i = mustLock(t, mustLock(t, i, Lock{Version: 2*v + 1}), lock)
	}
	dir := t.TempDir()
	if err := i.Save(dir); err != nil {
		t.Fatal(err)
	}
	i, err := LoadIdentity(dir, lock.Key)
	if err != nil {
		t.Fatal(err)
	}
	all, err := NewSealer(i.StorageKeys()...)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := all.Open(nil, old); err != nil || len(i.StorageKeys()) != maxStorageKeys {
		t.Errorf("%d keys: %v", len(i.StorageKeys()), err)
	}
}

func TestUnlockKeyText(t *testing.T) {
	key := newLock(t, 1).Key
	text := FormatUnlockKey(key)
	if got, err := ParseUnlockKey(" " + text + "\n"); err != nil || !bytes.Equal(got, key) || len(text) != 52 {
		t.Errorf("%s: %v", text, err)
	}
	for _, bad := range []string{
		"", "SWMKEY-1-", "SWMKEY-2-" + text[9:], text[9:], text + "A", text[:51], text[:51] + "!",
	} {
		if _, err := ParseUnlockKey(bad); !errors.Is(err, ErrUnlockText) {
			t.Errorf("%q: %v", bad, err)
		}
	}
	if FormatUnlockKey(nil) != "" {
		t.Error("the text for no key is not empty")
	}
}

func FuzzOpenKey(f *testing.F) {
	a := mustAuthority(f)
	i := mustIdentity(f, a, "node1", RoleManager, time.Now(), time.Hour)
	lock := newLock(f, 1)
	sealed, err := mustLock(f, i, lock).sealKey()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(i.keyPEM)
	f.Add(sealed)
	f.Add([]byte("-----BEGIN SEALED PRIVATE KEY-----\n-----END SEALED PRIVATE KEY-----"))
	f.Fuzz(func(t *testing.T, data []byte) {
		keyPEM, err := openKey(data, lock.Key)
		if err != nil {
			return
		}
		id, err := NewIdentity(i.rootPEM, i.certPEM, keyPEM)
		if err == nil && len(id.StorageKeys()) == 0 {
			t.Error("an identity without a storage key")
		}
	})
}
