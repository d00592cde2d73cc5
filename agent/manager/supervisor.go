package manager

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/raft"
)

// restartBackoff is the pause before a failed manager is started again.
var restartBackoff = ctxtime.Backoff{First: time.Second, Max: 15 * time.Second}

// Instance is one run of a manager (Manager).
type Instance interface {
	// Run runs it until ctx ends, and calls up once when it takes part in raft.
	Run(ctx context.Context, up func()) error
	// Cluster is the swarm as this manager sees it.
	Cluster() *Cluster
}

// SupervisorConfig is what a Supervisor needs of its node.
type SupervisorConfig struct {
	// Enabled: the node starts with a manager's certificate.
	Enabled bool
	// New constructs a manager for one run; its metrics go to the given registry, which may be nil.
	New func(prometheus.Registerer) (Instance, error)
	// RemoveState deletes the manager's state from disk. Called while no manager runs.
	RemoveState func() error
	// Damage returns what an earlier start found wrong with the state on disk; nil if it can be used.
	Damage func() *raft.StorageError
	// Recover repairs the state on disk after a storage failure, or returns why it cannot. Called while no manager
	// runs.
	Recover func(context.Context, *raft.StorageError) error
	// Metrics returns the registry for one run, and what unregisters everything from it. Nil: there are no metrics.
	Metrics func() (r prometheus.Registerer, end func())
	Logger  *slog.Logger
}

// Supervisor runs a manager while the node's certificate is a manager's. The node's tasks and their connections do not
// notice when the manager starts or stops.
type Supervisor struct {
	SupervisorConfig
	log *slog.Logger

	wake chan struct{} // capacity 1: enabled was set

	mu         sync.Mutex
	enabled    bool
	current    *Cluster           // nil while nothing runs
	problem    string             // why no manager runs though it is enabled
	storageErr *raft.StorageError // what has to be repaired first
	end        context.CancelFunc
	ended      chan struct{} // closed when the last run has ended; nil before the first
}

// NewSupervisor constructs a Supervisor. Nothing runs yet.
func NewSupervisor(c SupervisorConfig) *Supervisor {
	return &Supervisor{
		SupervisorConfig: c,
		enabled:          c.Enabled,
		log:              c.Logger.With("component", "manager"),
		wake:             make(chan struct{}, 1),
	}
}

// Cluster is the swarm as this node's manager sees it, nil while none runs.
func (s *Supervisor) Cluster() *Cluster {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.current
}

// Problem is the reason why no manager runs though one should; empty if all is well.
func (s *Supervisor) Problem() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.problem
}

// Enable starts the manager, and restarts it after failures.
func (s *Supervisor) Enable() {
	s.mu.Lock()
	s.enabled = true
	s.mu.Unlock()
	wakeup.Send(s.wake)
}

// Disable stops the manager and deletes its state. Both are done when it returns nil.
func (s *Supervisor) Disable() error {
	s.Suspend()
	return s.RemoveState()
}

// Suspend is Disable, but keeps the state.
func (s *Supervisor) Suspend() {
	s.mu.Lock()
	s.enabled, s.problem = false, ""
	end, ended := s.end, s.ended
	s.mu.Unlock()
	if end != nil {
		end()
		<-ended
	}
}

// Restart ends the manager's run, if there is one, so that a new one is constructed.
func (s *Supervisor) Restart() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.end != nil {
		s.end()
	}
	wakeup.Send(s.wake)
}

// RestartWith stops the manager, or its recovery, calls do to change its state, and starts it again.
func (s *Supervisor) RestartWith(do func() error) error {
	s.mu.Lock()
	enabled, end, ended, failure := s.enabled, s.end, s.ended, s.storageErr
	s.enabled = false
	s.mu.Unlock()
	if end != nil {
		end()
		<-ended
	}
	err := do()
	s.mu.Lock()
	if err == nil {
		s.storageErr, s.problem = nil, ""
	} else if enabled {
		s.storageErr = failure // Run forgets it while the manager is disabled
	}
	s.mu.Unlock()
	if enabled {
		s.Enable()
	}
	return err
}

// Run keeps a manager running while it is enabled, until ctx ends. If the manager fails while the node starts, the node
// fails, so that its user reads why. If it fails later, or because of its storage, the node continues without a
// manager, reports why, and tries again.
func (s *Supervisor) Run(ctx context.Context) error {
	s.mu.Lock()
	starting := s.enabled
	s.storageErr = s.Damage()
	s.mu.Unlock()
	for failures := 0; ; starting = false {
		up := false
		storageFailed, err := s.runOnce(ctx, func() { up, starting = true, false })
		failsNode := err != nil && starting && !storageFailed
		if ctx.Err() != nil || failsNode {
			return err
		}
		if up {
			failures = 0
		}
		var again <-chan time.Time
		if err != nil {
			pause := restartBackoff.Pause(failures)
			s.log.Error("this node does not manage the swarm at present; its tasks go on", "err", err, "dur", pause)
			again = time.After(pause)
			failures++
		}
		select {
		case <-ctx.Done():
			return nil
		case <-s.wake:
		case <-again:
		}
	}
}

// noteFailure records why a run ended, and returns the error to log. After a storage failure nothing runs on that
// storage until it is repaired, except when another process uses it: then it is sound. A run that ends because the
// manager was disabled, or its state is being changed, has not failed; mu is held.
func (s *Supervisor) noteFailure(err error) (storage bool, _ error) {
	if err == nil || !s.enabled {
		return false, nil
	}
	var failure *raft.StorageError
	storage = errors.As(err, &failure) && !errors.Is(err, raft.ErrInUse)
	if storage && s.storageErr == nil {
		s.storageErr, err = failure, fmt.Errorf("%w: %s", err, failure.Advice())
	}
	s.problem = err.Error()
	return storage, err
}

// recoverOnce returns nil if the storage can be used. Otherwise the error has the original failure and the reason why
// it persists.
func (s *Supervisor) recoverOnce(ctx context.Context) error {
	s.mu.Lock()
	failure := s.storageErr
	s.mu.Unlock()
	if failure == nil {
		return nil
	}
	switch err := s.Recover(ctx, failure); {
	case ctx.Err() != nil:
		return nil // stopped
	case err != nil:
		return fmt.Errorf("%w: %s (%w)", failure, failure.Advice(), err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.storageErr = nil
	return nil
}

// runOnce is one run of the manager, if enabled, with the recovery that it may need first. storage reports whether the
// storage failed.
func (s *Supervisor) runOnce(ctx context.Context, up func()) (storage bool, err error) {
	ctx, end := context.WithCancel(ctx)
	defer end()
	ended := make(chan struct{})
	s.mu.Lock()
	if !s.enabled {
		s.storageErr = nil
		s.mu.Unlock()
		return false, nil
	}
	s.end, s.ended = end, ended
	s.mu.Unlock()
	if err = s.recoverOnce(ctx); err == nil && ctx.Err() == nil {
		err = s.runManager(ctx, up)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	defer close(ended)
	s.current = nil
	return s.noteFailure(err)
}

// runManager runs the manager until ctx ends or it fails.
func (s *Supervisor) runManager(ctx context.Context, up func()) error {
	var metrics prometheus.Registerer
	if s.Metrics != nil {
		r, end := s.Metrics()
		defer end()
		metrics = r
	}
	t, err := s.New(metrics)
	if err != nil {
		return err
	}
	s.mu.Lock()
	s.current = t.Cluster()
	s.mu.Unlock()
	return t.Run(ctx, func() {
		s.mu.Lock()
		failed := s.problem != ""
		s.problem = ""
		s.mu.Unlock()
		if failed {
			s.log.Info("this node manages the swarm again")
		}
		up()
	})
}
