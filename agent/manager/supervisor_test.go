package manager

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"sync/atomic"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/raft/rafttest"
)

// blockedManager is a manager that never takes part in raft.
type blockedManager struct{ began chan struct{} }

func (s blockedManager) Cluster() *Cluster { return nil }
func (s blockedManager) Run(ctx context.Context, _ func()) error {
	close(s.began)
	<-ctx.Done()
	return nil
}

// A node that is demoted and promoted again while it starts keeps running if its manager fails then: only a failure of
// the first run ends the node.
func TestManagerFailsWhenEnabledAgain(t *testing.T) {
	t.Parallel()
	first := blockedManager{make(chan struct{})}
	var failed atomic.Int32
	s := NewSupervisor(SupervisorConfig{
		Enabled: true,
		New: func(prometheus.Registerer) (Instance, error) {
			select {
			case <-first.began:
				failed.Add(1)
				return nil, errors.New("the port is taken")
			default:
				return first, nil
			}
		},
		RemoveState: func() error { return nil },
		Damage:      func() *raft.StorageError { return nil },
		Logger:      slog.New(slog.DiscardHandler),
	})
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- s.Run(ctx) }()
	<-first.began
	if err := s.Disable(); err != nil {
		t.Fatal(err)
	}
	rafttest.Eventually(t, "it tries again", func() error {
		s.Enable()
		if n := failed.Load(); n < 2 {
			return fmt.Errorf("it failed %d times", n)
		}
		return nil
	})
	cancel()
	<-ended
}

// idleManager ends when it is told to.
type idleManager struct{ begun chan struct{} }

func (d idleManager) Cluster() *Cluster { return nil }
func (d idleManager) Run(ctx context.Context, up func()) error {
	up()
	d.begun <- struct{}{}
	<-ctx.Done()
	return nil
}

// A change or removal of the state waits for the end of a recovery, and the result of that does not count any more.
func TestRestartDuringRecovery(t *testing.T) {
	begun, recovering := make(chan struct{}), make(chan struct{})
	busy := false
	s := NewSupervisor(SupervisorConfig{
		Enabled: true,
		New:     func(prometheus.Registerer) (Instance, error) { return idleManager{begun}, nil },
		Damage: func() *raft.StorageError {
			return &raft.StorageError{File: "raft.db", Doing: "read", Damaged: true, Err: fs.ErrInvalid}
		},
		Recover: func(ctx context.Context, _ *raft.StorageError) error {
			busy = true
			recovering <- struct{}{}
			<-ctx.Done()
			busy = false
			return errors.New("no leader answers")
		},
		Logger: slog.New(slog.DiscardHandler),
	})
	ctx, end := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- s.Run(ctx) }()
	<-recovering
	if err := s.RestartWith(func() error {
		if busy {
			t.Error("changed while it is repaired")
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	<-begun
	if s.Problem() != "" {
		t.Errorf("it manages, and says %s", s.Problem())
	}
	end()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

// A repair that is refused leaves the storage marked as damaged, even if Run has woken up meanwhile.
func TestRefusedRepairKeepsDamage(t *testing.T) {
	s := NewSupervisor(SupervisorConfig{Enabled: true, Logger: slog.New(slog.DiscardHandler)})
	damage := &raft.StorageError{Damaged: true, Err: errors.New("a sync has failed")}
	s.storageErr = damage
	err := s.RestartWith(func() error {
		_, err := s.runOnce(t.Context(), func() {})
		return errors.Join(err, errors.New("refused"))
	})
	if err == nil || s.storageErr != damage {
		t.Errorf("the repair: %v; the storage: %v", err, s.storageErr)
	}
}
