package dataplane

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/mesh"
	"github.com/meshswarm/meshswarm/raft/rafttest"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/secrets/secretstest"
)

// The node takes another key when the leader has told all nodes of it, and a change that was cut short goes on.
func TestRekeyer(t *testing.T) {
	dir, seal := t.TempDir(), rafttest.NewSealer()
	keys, err := LoadMeshKeys(dir, seal)
	if err != nil {
		t.Fatal(err)
	}
	first := keys.Present

	var mu sync.Mutex
	var planned, told string
	taken := make(chan mesh.Key, 1)
	run := func(keys *MeshKeys, common error) (stop func()) {
		r := &Rekeyer{
			keys: keys, log: slog.New(slog.DiscardHandler), due: make(chan struct{}, 1),
			tell: func(_, next string) {
				mu.Lock()
				defer mu.Unlock()
				told = next
				if common == nil {
					planned = next
				}
			},
			planned:      func() string { mu.Lock(); defer mu.Unlock(); return planned },
			awaitApplied: func(context.Context) error { return common },
			set:          func(k mesh.Key) error { taken <- k; return nil },
		}
		a, now := secretstest.Authority(t), time.Now()
		young := secretstest.IdentityAt(t, a, "n", secrets.RoleWorker, now, time.Hour)
		r.Renewed(young, young)
		if len(r.due) != 0 {
			t.Error("a new role is no reason for another key")
		}
		r.Renewed(secretstest.IdentityAt(t, a, "n", secrets.RoleWorker, now.Add(-40*time.Minute), time.Hour), young)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- r.Run(ctx) }()
		return func() {
			cancel()
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
	}

	stop := run(keys, errors.New("nobody knows"))
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		mu.Lock()
		begun := told != ""
		mu.Unlock()
		if begun {
			break
		}
		if time.Now().After(deadline) {
			t.Fatal("no next key was announced")
		}
	}
	stop()
	if keys, err = LoadMeshKeys(dir, seal); err != nil || keys.Present != first || keys.Next == (mesh.Key{}) {
		t.Fatalf("after the end in the middle: %v", err)
	}
	next := keys.Next
	stop = run(keys, nil)
	select {
	case got := <-taken:
		if got != next {
			t.Error("it took another key than it had announced")
		}
	case <-time.After(time.Minute):
		t.Fatal("no key was taken")
	}
	stop()
	if keys, err = LoadMeshKeys(dir, seal); err != nil || keys.Present == first {
		t.Errorf("the new key is not on the disk: %v", err)
	}
	if err := os.WriteFile(filepath.Join(dir, datadir.MeshKey), []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := LoadMeshKeys(dir, seal); err == nil {
		t.Error("a damaged file gave keys")
	}
}

func TestReplaceMeshKeys(t *testing.T) {
	seal, log := rafttest.NewSealer(), slog.New(slog.DiscardHandler)
	for name, c := range map[string]struct {
		content  []byte
		replaced bool
	}{
		"empty":          {content: nil, replaced: true},
		"zeros":          {content: make([]byte, 80), replaced: true},
		"unknown format": {content: seal.Seal([]byte(datadir.MeshKey), make([]byte, 96))},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			if err := os.WriteFile(filepath.Join(dir, datadir.MeshKey), c.content, 0o600); err != nil {
				t.Fatal(err)
			}
			keys, err := loadOrReplaceMeshKeys(dir, seal, log)
			if (err == nil) != c.replaced {
				t.Fatalf("the error is %v", err)
			}
			if !c.replaced {
				return
			}
			if again, err := loadOrReplaceMeshKeys(dir, seal, log); err != nil || again.Present != keys.Present {
				t.Errorf("the next start has another key: %v", err)
			}
		})
	}
}
