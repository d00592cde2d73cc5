package raft

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	hraft "github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/state"
)

// Stream carries the connections between managers. Its implementation authenticates both ends (mTLS, role, membership)
// before Accept or Dial returns a connection. Dial's error is syscall.ECONNREFUSED (errors.Is) when nothing listens at
// the address. Run closes the Stream when it returns.
type Stream interface {
	net.Listener
	// Dial connects to the manager id at addr, and fails if another one answers. An empty id accepts any manager.
	Dial(id, addr string, timeout time.Duration) (net.Conn, error)
}

// Sealer encrypts and authenticates what goes to disk; ad must be the same for both. What Seal adds must have the same
// length for all inputs.
type Sealer interface {
	Seal(ad, plain []byte) []byte
	Open(ad, sealed []byte) ([]byte, error)
}

// Config is what a Raft needs. The first six fields are required.
type Config struct {
	// NodeID is this manager's permanent identity.
	NodeID string
	// Addr is host:port where the other managers reach Stream.
	Addr string
	// Dir holds the log and the snapshots; it is created when missing. Only one process at a time may use it.
	Dir string
	// Store must be empty; only Raft applies to it.
	Store  *state.Store
	Stream Stream
	Sealer Sealer

	// Bootstrap makes this manager the first of a new cluster when Dir holds none. Without it, a manager with an empty
	// Dir waits until a leader adds it (AddManager).
	Bootstrap bool

	// Locate returns the latest address known for a manager, or "". It is tried before the address in the
	// configuration. It must not block. Nil: use only the configuration.
	Locate func(id string) string

	Logger   *slog.Logger          // nil: discard
	Registry prometheus.Registerer // nil: none

	// HeartbeatTimeout is how long a follower goes without its leader before it starts an election, and how long a
	// leader goes without a majority before it steps down. ElectionTimeout is how long an election may take. Both
	// default to one second, and must be the same on all managers. If neither is set, followers and candidates wait
	// longer, up to 10 s, while the managers are slow.
	HeartbeatTimeout time.Duration
	ElectionTimeout  time.Duration
	// SnapshotThreshold is after how many log entries a snapshot is taken, and how many entries are kept after it,
	// until the swarm's spec is known, which always sets them (agent/manager/bootstrap.go). Default 4096.
	SnapshotThreshold uint64

	// BeforeWrite, if not nil, is called before each synced write of the log, the term or the vote, and counts as a
	// part of it. Tests block in it to make the disk slow. Calls may be concurrent.
	BeforeWrite func()
}

const (
	defaultTimeout           = time.Second
	defaultSnapshotThreshold = 4096
	drainTimeout             = 500 * time.Millisecond
)

// Raft is one manager's member of the Raft cluster. All methods are safe for concurrent use.
type Raft struct {
	cfg     Config
	log     *slog.Logger
	metrics *metrics

	running atomic.Bool
	ready   chan struct{}
	stopped chan struct{}
	calls   inflight
	terms   recentTerms
	// faults is for tests: it wraps the disk.
	faults func(disk) disk

	// These are set once, before ready is closed.
	node   *hraft.Raft
	stream *stream
	trans  *transport
	logs   hraft.LogStore
	fsm    *fsm
	writes *writeTimes

	// adapts is set if Config left the timeouts open.
	adapts  bool
	backoff backoff
	// leaderGone is the last contact with a leader that is known to lead no more.
	leaderGone atomic.Pointer[time.Time]
	// leaderSilent wakes watchSilence.
	leaderSilent chan struct{}

	// placing is a lock (capacity 1) that allows one change of addresses at a time.
	placing chan struct{}
	// reloading is held while hashicorp/raft's settings are read and changed.
	reloading sync.Mutex

	mu sync.Mutex
	// lead is the present leadership, or the present lack of one. Never nil.
	lead *leadership
	// confirmed belongs to the last term in which a confirmation was requested; nil at first.
	confirmed *confirmation
}

// New checks the configuration. It does no IO.
func New(cfg Config) (*Raft, error) {
	switch {
	case cfg.NodeID == "":
		return nil, errors.New("raft: no node ID")
	case cfg.Dir == "":
		return nil, errors.New("raft: no directory")
	case cfg.Store == nil || cfg.Stream == nil || cfg.Sealer == nil:
		return nil, errors.New("raft: store, stream and sealer are required")
	case cfg.Store.Index() != 0:
		return nil, errors.New("raft: the store must be empty")
	}
	if err := checkAddr(cfg.Addr); err != nil {
		return nil, fmt.Errorf("raft: own address: %w", err)
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	adapts := cfg.HeartbeatTimeout <= 0 && cfg.ElectionTimeout <= 0
	cfg.HeartbeatTimeout = cmp.Or(max(cfg.HeartbeatTimeout, 0), defaultTimeout)
	cfg.ElectionTimeout = cmp.Or(max(cfg.ElectionTimeout, 0), defaultTimeout)
	cfg.SnapshotThreshold = cmp.Or(cfg.SnapshotThreshold, defaultSnapshotThreshold)
	r := &Raft{
		cfg:     cfg,
		adapts:  adapts,
		log:     cfg.Logger.With("component", "raft"),
		ready:   make(chan struct{}),
		stopped: make(chan struct{}),
		placing: make(chan struct{}, 1),
		lead:    newLeadership(false),

		leaderSilent: make(chan struct{}, 1),
	}
	r.metrics = newMetrics(r)
	return r, nil
}

func checkAddr(addr string) error {
	host, port, err := net.SplitHostPort(addr)
	if err != nil || host == "" || port == "" {
		return fmt.Errorf("address %q is not host:port", addr)
	}
	return nil
}

// Ready is closed when the storage is open and its snapshot is loaded: from then on Propose, Leader and Members can be
// used. It stays open when Run fails before that.
func (r *Raft) Ready() <-chan struct{} { return r.ready }

// Run opens the storage and takes part in the cluster until ctx ends (nil) or the storage fails (a *StorageError,
// within a second). A failed write is never retried, and nothing is acknowledged after it. Another Raft may start again
// from the same Dir, or, if that is damaged, from an empty one, once the other managers have removed this one (see
// Discard). Run works once.
func (r *Raft) Run(ctx context.Context) error {
	if r.running.Swap(true) {
		return errors.New("raft: Run works once")
	}
	defer close(r.stopped)
	if err := r.metrics.register(r.cfg.Registry); err != nil {
		_ = r.cfg.Stream.Close()
		return fmt.Errorf("register raft metrics: %w", err)
	}
	defer r.metrics.unregister(r.cfg.Registry)
	s, err := r.open()
	if err != nil {
		_ = r.cfg.Stream.Close()
		return err
	}
	r.node = s.node
	r.stream = s.stream
	r.trans = s.trans
	r.logs = s.logs
	r.fsm = s.fsm
	r.writes = &s.store.writes
	r.calls.open()
	close(r.ready)

	g, gctx := errgroup.WithContext(ctx)
	g.Go(func() error { return r.watchLeadership(gctx, s.notify) })
	g.Go(func() error { return r.watchLeader(gctx) })
	g.Go(func() error { return r.keepTimeouts(gctx, s.store.written) })
	g.Go(func() error { return s.replicator.run(gctx) })
	if r.adapts {
		g.Go(func() error { return r.watchSilence(gctx) })
	}
	g.Go(func() error { return r.snapshotWhenDue(gctx, s) })
	g.Go(func() error { return r.followSettings(gctx, s.files) })
	g.Go(func() error { return s.store.watch(gctx, s.log.file, s.failStop) })
	g.Go(func() error {
		select {
		case <-s.failStop.failed:
			return s.failStop.Err()
		case <-gctx.Done():
			return nil
		}
	})
	err = g.Wait()
	if err != nil {
		_ = r.calls.drain() // no call in progress can succeed any more
		return errors.Join(err, s.close())
	}
	r.drain()
	return s.close()
}

// drain refuses new calls and gives those in progress a moment to finish.
func (r *Raft) drain() {
	select {
	case <-r.calls.drain():
	case <-time.After(drainTimeout):
	}
}

// Leader returns the leader's node ID and address, "" while none is known. The answer may be outdated: only Verify, on
// the leader, is certain.
func (r *Raft) Leader() (id, addr string) {
	if !r.isReady() {
		return "", ""
	}
	a, i := r.node.LeaderWithID()
	return string(i), string(a)
}

// IsLeader reports whether this manager believes that it is the leader.
func (r *Raft) IsLeader() bool {
	return r.isReady() && r.node.State() == hraft.Leader && !r.hasEnded()
}

// Serves reports whether this manager believes that it is the leader and its store has everything that was committed
// before its term. Until then the store may be far behind: after a restart, for as long as the log is replayed. It
// needs a running Lead.
func (r *Raft) Serves() bool {
	return r.IsLeader() && r.leadership().barrier(r.node.CurrentTerm()) != 0
}

// hasEnded reports whether Run has returned. hashicorp/raft's own state is of no use then: it may be anything after a
// failure.
func (r *Raft) hasEnded() bool {
	select {
	case <-r.stopped:
		return true
	default:
		return false
	}
}

func (r *Raft) isReady() bool {
	select {
	case <-r.ready:
		return true
	default:
		return false
	}
}
