package rafttest

import (
	"context"
	"crypto/cipher"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	"golang.org/x/crypto/chacha20poly1305"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/state"
)

// waitFor is the longest time that a test waits for something.
const waitFor = time.Minute

// Sealer is a raft.Sealer that encrypts with its own key.
type Sealer struct{ aead cipher.AEAD }

// NewSealer returns a Sealer with a random key.
func NewSealer() *Sealer {
	key := make([]byte, chacha20poly1305.KeySize)
	_, _ = rand.Read(key)
	aead, err := chacha20poly1305.NewX(key)
	if err != nil {
		panic(err) // the key has the right length
	}
	return &Sealer{aead}
}

// Seal implements raft.Sealer.
func (s *Sealer) Seal(ad, plain []byte) []byte {
	nonce := make([]byte, chacha20poly1305.NonceSizeX)
	_, _ = rand.Read(nonce)
	return s.aead.Seal(nonce, nonce, plain, ad)
}

// Open implements raft.Sealer.
func (s *Sealer) Open(ad, sealed []byte) ([]byte, error) {
	if len(sealed) < chacha20poly1305.NonceSizeX {
		return nil, errors.New("sealed text too short")
	}
	return s.aead.Open(nil, sealed[:chacha20poly1305.NonceSizeX], sealed[chacha20poly1305.NonceSizeX:], ad)
}

// Cluster is a number of managers over a Network. They are stopped at the end of the test.
type Cluster struct {
	Net      *Network
	Managers []*Manager

	t       testing.TB
	adjust  func(*raft.Config)
	timeout time.Duration // for elections

	mu sync.Mutex // held while a Manager changes
}

// Manager is a manager of a Cluster. Raft and Store are new after each Start.
type Manager struct {
	ID, Addr, Dir string
	Sealer        *Sealer
	Raft          *raft.Raft
	Store         *state.Store

	cancel context.CancelFunc
	// ended receives what Run returned, once.
	ended chan error
}

// NewCluster starts n managers and waits until they are one cluster. adjust, if not nil, changes their configurations.
func NewCluster(t testing.TB, n int, adjust func(*raft.Config)) *Cluster {
	t.Helper()
	c := &Cluster{Net: NewNetwork(), t: t, adjust: adjust, timeout: Timeout(800 * time.Millisecond)}
	_ = t.TempDir() // the first call registers the removal of all, which must come after the managers have stopped
	t.Cleanup(c.stop)
	for i := range n {
		c.Add()
		if i > 0 {
			c.Join(i)
		}
	}
	return c
}

// Timeout returns the shortest election timeout, at least the given one, with which this machine keeps a leader: on a
// busy machine every process has to wait for the CPU.
func Timeout(least time.Duration) time.Duration {
	const nap = 2 * time.Millisecond
	late := nap
	for range 20 {
		begin := time.Now()
		<-time.After(nap)
		late = max(late, time.Since(begin))
	}
	return max(least, 10*late)
}

// Add starts another manager, which is not in the cluster yet.
func (c *Cluster) Add() *Manager {
	c.t.Helper()
	i := len(c.Managers)
	m := &Manager{
		ID:     fmt.Sprintf("manager%d", i+1),
		Addr:   fmt.Sprintf("10.99.0.%d:2377", i+1),
		Dir:    c.t.TempDir(),
		Sealer: NewSealer(),
	}
	c.Managers = append(c.Managers, m)
	c.Start(i)
	return m
}

// Start starts manager i with the content of its directory. The first manager bootstraps the cluster.
func (c *Cluster) Start(i int) {
	c.t.Helper()
	m := c.Managers[i]
	store := state.New()
	cfg := raft.Config{
		NodeID: m.ID, Addr: m.Addr, Dir: m.Dir, Store: store, Stream: c.Net.ListenAs(m.ID, m.Addr), Sealer: m.Sealer,
		Bootstrap: i == 0, Logger: slog.New(slog.DiscardHandler),
		HeartbeatTimeout: c.timeout, ElectionTimeout: c.timeout,
	}
	if c.adjust != nil {
		c.adjust(&cfg)
	}
	r, err := raft.New(cfg)
	if err != nil {
		c.t.Fatalf("start %s: %v", m.ID, err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	c.mu.Lock()
	m.Raft, m.Store, m.cancel, m.ended = r, store, cancel, make(chan error, 1)
	c.mu.Unlock()
	go func(ended chan<- error) { ended <- r.Run(ctx) }(m.ended)
	select {
	case <-r.Ready():
	case err := <-m.ended:
		m.cancel, m.ended = nil, nil
		cancel()
		c.t.Fatalf("start %s: %v", m.ID, err)
	case <-time.After(waitFor):
		c.t.Fatalf("start %s: not ready", m.ID)
	}
}

// Running returns a copy of manager i, for goroutines that run while another one kills and starts managers.
func (c *Cluster) Running(i int) Manager {
	c.mu.Lock()
	defer c.mu.Unlock()
	return *c.Managers[i]
}

// Join makes the leader add manager i.
func (c *Cluster) Join(i int) {
	c.t.Helper()
	m := c.Managers[i]
	c.Eventually("add "+m.ID, func() error {
		ctx, cancel := context.WithTimeout(context.Background(), waitFor)
		defer cancel()
		return c.Leader().Raft.AddManager(ctx, m.ID, m.Addr)
	})
}

// Kill stops manager i and returns what its Run returned.
func (c *Cluster) Kill(i int) error {
	c.t.Helper()
	m := c.Managers[i]
	if m.cancel == nil {
		return nil
	}
	m.cancel()
	c.mu.Lock()
	m.cancel = nil
	c.mu.Unlock()
	select {
	case err := <-m.ended:
		return err
	case <-time.After(waitFor):
		c.t.Fatalf("%s does not end", m.ID)
		return nil
	}
}

func (c *Cluster) stop() {
	for i, m := range c.Managers {
		if err := c.Kill(i); err != nil && m.Raft != nil {
			c.t.Logf("%s ended with: %v", m.ID, err)
		}
	}
}

// Leader waits for a running manager whose leadership a majority confirms.
func (c *Cluster) Leader() *Manager {
	c.t.Helper()
	var leader *Manager
	c.Eventually("a leader", func() error {
		err := errors.New("no manager leads")
		for _, m := range c.Managers {
			if m.cancel == nil || !m.Raft.IsLeader() {
				continue
			}
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			err = m.Raft.Verify(ctx)
			cancel()
			if err == nil {
				leader = m
				return nil
			}
		}
		return err
	})
	return leader
}

// Index returns the index of a manager in Managers, -1 if it is not there.
func (c *Cluster) Index(m *Manager) int {
	for i, o := range c.Managers {
		if o == m {
			return i
		}
	}
	return -1
}

// Propose proposes a batch to the leader until it is accepted. If the object to create exists, an earlier attempt was
// committed although its leader was lost; then Propose returns the store's index.
func (c *Cluster) Propose(b state.Batch) uint64 {
	c.t.Helper()
	var index uint64
	again := false
	c.Eventually("propose", func() error {
		ctx, cancel := context.WithTimeout(context.Background(), waitFor/2)
		defer cancel()
		leader := c.Leader()
		var err error
		if index, err = leader.Raft.Propose(ctx, b); again && errors.Is(err, state.ErrExists) {
			index, err = leader.Store.Index(), nil
		}
		again = true
		return err
	})
	return index
}

// Eventually calls try until it returns no error. If that takes too long, the test fails with the last error.
func (c *Cluster) Eventually(what string, try func() error) {
	c.t.Helper()
	Eventually(c.t, what, try)
}

// Eventually calls try until it returns no error. If that takes too long, the test fails with the last error.
func Eventually(t testing.TB, what string, try func() error) {
	t.Helper()
	polltest.Eventually(t, waitFor, what, try)
}
