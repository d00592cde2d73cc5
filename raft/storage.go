package raft

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync/atomic"
	"syscall"
	"time"

	hraft "github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
)

const (
	dbFile          = "raft.db"
	snapshotDir     = "snapshots" // hashicorp/raft's name for it
	keptSnapshots   = 2           // the newest and the one before; --max-snapshots can raise it
	lockTimeout     = time.Second
	logCacheEntries = 32 // an entry has up to state.MaxBatch bytes
	// maxAppend is how many entries one message may have: together with state.MaxBatch it limits the message, and thus
	// memory.
	maxAppend        = 32
	transportTimeout = 5 * time.Second
)

// spared is the warning about damage that does not stop a manager.
const spared = "an old log entry is damaged, and the snapshot replaces it: check this machine's disk and memory"

// openStorage holds everything that Run opens and closes.
type openStorage struct {
	*sealedDisk
	snapshotPolicy *snapshotPolicy
	stream         *stream
	trans          *transport
	replicator     *replicator
	logs           hraft.LogStore
	fsm            *fsm
	node           *hraft.Raft
	notify         chan bool
}

// Exists reports whether dir holds a raft state. Run then resumes it, whatever Config.Bootstrap is.
func Exists(dir string) bool {
	_ = finishReinitialize(dir) // if it fails, so will Run
	if snaps, _ := os.ReadDir(filepath.Join(dir, snapshotDir)); len(snaps) > 0 {
		return true
	}
	path := filepath.Join(dir, dbFile)
	if info, err := os.Stat(path); err != nil || info.Size() == 0 {
		return false
	}
	db, err := openBolt(path, forReading)
	if err != nil {
		return true // in use, or damaged: there is a state
	}
	defer func() { _ = db.Close() }()
	s := newSafeStore(disk{logs: db, stable: db})
	last, err := s.LastIndex()
	ballot, errBallot := s.Get([]byte(keyBallot))
	damaged := err != nil || errBallot != nil
	return last > 0 || ballot != nil || damaged
}

// sealedDisk is the storage that hashicorp/raft uses: sealed, and stopped by its first failure.
type sealedDisk struct {
	db        *raftboltdb.BoltStore
	tail      *tailLog
	failStop  *failStop
	store     *safeStore
	log       *sealedLog
	stable    *stableStore
	files     *snapshotFiles
	snapshots *sealedSnapshots
	agreed    atomic.Pointer[hraft.Raft] // has the commit index
}

// openDisk opens the files in dir, and checks that they are complete. Errors are *StorageError.
func openDisk(dir string, sealer Sealer, faults func(disk) disk, logger *logger) (*sealedDisk, error) {
	path := filepath.Join(dir, dbFile)
	snapshots := filepath.Join(dir, snapshotDir)
	d := &sealedDisk{failStop: newFailStop()}
	if err := finishReinitialize(dir); err != nil {
		return nil, d.failStop.fail(dir, "take the new state", err)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, d.failStop.fail(dir, "create the directory", err)
	}
	var err error
	if d.db, err = openDB(path); err != nil {
		return nil, d.failStop.fail(path, "open the log", err)
	}
	d.files = &snapshotFiles{dir: dir, logger: logger}
	if err := d.files.keep(keptSnapshots); err != nil {
		return nil, errors.Join(d.failStop.fail(snapshots, "open the snapshots", err), d.close())
	}
	d.tail = newTailLog(&reservingLog{LogStore: d.db, path: path}, d.db, dir)
	raw := disk{logs: d.tail, stable: d.db, snapshots: d.files}
	if faults != nil {
		raw = faults(raw)
	}
	d.store = newSafeStore(raw)
	d.snapshots = newSealedSnapshots(raw.snapshots, sealer, d.failStop, snapshots)
	d.log = &sealedLog{
		inner:     d.store,
		sealer:    sealer,
		failStop:  d.failStop,
		file:      path,
		committed: d.committed,
		covered:   &d.snapshots.covered,
	}
	d.stable = newStableStore(d.store, sealer, d.failStop, path)
	if err := d.check(snapshots, logger); err != nil {
		return nil, errors.Join(err, d.close())
	}
	return d, nil
}

// check reads term and vote, and checks that log, snapshots and ballot are consistent.
func (d *sealedDisk) check(snapshots string, logger *logger) error {
	if err := d.stable.load(); err != nil {
		return err
	}
	list, err := d.snapshots.List()
	if err != nil {
		return err
	}
	if err := checkSnapshots(snapshots, list, d.failStop); err != nil {
		return err
	}
	if err := d.recoverTail(logger); err != nil {
		return err
	}
	return d.checkTerms(list)
}

// recoverTail moves the entries that a crash has left in the tail to bbolt. It does without damaged ones that the
// newest snapshot covers.
func (d *sealedDisk) recoverTail(logger *logger) error {
	err := d.store.call(func() error {
		err := d.tail.load()
		if errors.Is(err, errTailRecord) && d.tail.hasAllAfter(d.snapshots.covered.Load()) {
			logger.Error(spared, "error", err)
			return nil
		}
		return err
	})
	if err != nil {
		return d.failStop.fail(d.tail.path, "read the newest entries", err)
	}
	if err := d.store.call(d.tail.retire); err != nil {
		return d.failStop.fail(d.log.file, "write the log", err)
	}
	return nil
}

func (d *sealedDisk) committed() uint64 {
	if node := d.agreed.Load(); node != nil {
		return node.CommitIndex()
	}
	return 0
}

func (d *sealedDisk) close() error {
	return within(d.failStop.stopTimeout(), "closing the log", func() (err error) {
		if d.failStop.Err() == nil {
			err = d.store.call(d.tail.retire)
		}
		if d.tail != nil {
			err = errors.Join(err, d.tail.close())
		}
		return errors.Join(err, d.db.Close())
	})
}

func openDB(path string) (*raftboltdb.BoltStore, error) {
	if err := checkHeaders(path); err != nil {
		return nil, err
	}
	return openBolt(path, forWriting)
}

// The arguments of openBolt.
const forReading, forWriting = true, false

// openBolt opens a log.
func openBolt(path string, readOnly bool) (db *raftboltdb.BoltStore, err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("its structure is damaged: %v", cause)
		}
	}()
	db, err = raftboltdb.New(raftboltdb.Options{
		Path: path,
		BoltOptions: &bbolt.Options{
			Timeout:      lockTimeout,
			FreelistType: bbolt.FreelistMapType,
			ReadOnly:     readOnly,
		},
		MsgpackUseNewTimeFormat: true,
	})
	if errors.Is(err, bolterrors.ErrTimeout) {
		err = ErrInUse
	}
	if errors.Is(err, syscall.ENOLCK) {
		err = fmt.Errorf("%w: %w", errLock, err)
	}
	return db, err
}

func (r *Raft) open() (*openStorage, error) {
	logger := newLogger(r.log)
	d, err := openDisk(r.cfg.Dir, r.cfg.Sealer, r.faults, logger)
	if err != nil {
		return nil, err
	}
	d.store.beforeWrite = r.cfg.BeforeWrite
	d.tail.isEnabled = true
	d.log.spare = func(index uint64, damage error) bool {
		// A leader reads such entries only for followers, and sends the snapshot if one is missing.
		node := d.agreed.Load()
		if node == nil || node.State() != hraft.Leader {
			return false
		}
		r.log.Warn(spared, "index", index, "err", damage)
		return true
	}
	s := &openStorage{sealedDisk: d, snapshotPolicy: newSnapshotPolicy(), notify: make(chan bool, 16)}
	s.stream = newStream(r.cfg.Stream, r.cfg.Addr, r.cfg.Locate, r.log)
	if err := r.start(s, logger); err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

// start builds hashicorp/raft on the open storage.
func (r *Raft) start(s *openStorage, logger *logger) error {
	cache, err := hraft.NewLogCache(logCacheEntries, s.log)
	if err != nil {
		return fmt.Errorf("make log cache: %w", err)
	}
	if err := s.loadCaughtUp(r.cfg); err != nil {
		return err
	}
	s.trans = newTransport(hraft.NewNetworkTransportWithConfig(&hraft.NetworkTransportConfig{
		Stream: s.stream, MaxPool: 3, Timeout: transportTimeout, Logger: logger, MsgpackUseNewTimeFormat: true,
		// 1 disables pipelining: hashicorp/raft's pipeline can deadlock when a follower refuses an entry, and that
		// follower then gets no more entries from this leader.
		MaxRPCsInFlight: 1,
	}), s.stable, s.stream.closed)
	s.replicator = newReplicator(s.trans, logger, s.stream.closed)
	s.logs, s.fsm = cache, &fsm{
		store:          r.cfg.Store,
		failStop:       s.failStop,
		snapshotPolicy: s.snapshotPolicy,
		file:           s.log.file,
	}
	parts := parts{
		conf:      r.hraftConfig(logger, s.notify),
		fsm:       s.fsm,
		logs:      cache,
		stable:    s.stable,
		snapshots: s.snapshots,
		trans:     s.replicator,
	}
	if r.cfg.Bootstrap {
		parts.first = &hraft.Server{ID: hraft.ServerID(r.cfg.NodeID), Address: hraft.ServerAddress(r.cfg.Addr)}
	}
	if s.node, err = parts.start(s.failStop, s.log.file); err != nil {
		return err
	}
	s.trans.node.Store(s.node)
	s.agreed.Store(s.node)
	return nil
}

func (r *Raft) hraftConfig(logger *logger, notify chan<- bool) *hraft.Config {
	c := hraft.DefaultConfig()
	c.LocalID = hraft.ServerID(r.cfg.NodeID)
	c.HeartbeatTimeout = r.cfg.HeartbeatTimeout
	c.ElectionTimeout = r.cfg.ElectionTimeout
	c.LeaderLeaseTimeout = time.Duration(float64(r.cfg.HeartbeatTimeout) * leaseShare)
	c.CommitTimeout = commitTimeouts * r.cfg.HeartbeatTimeout
	c.MaxAppendEntries = maxAppend
	c.SnapshotThreshold = r.cfg.SnapshotThreshold
	c.TrailingLogs = r.cfg.SnapshotThreshold
	c.ShutdownOnRemove = false // the agent decides what a removed manager does
	c.NoLegacyTelemetry = true
	c.Logger = logger
	c.NotifyCh = notify
	return c
}

// parts are the arguments with which hashicorp/raft is started.
type parts struct {
	conf      *hraft.Config
	fsm       hraft.FSM
	logs      hraft.LogStore
	stable    hraft.StableStore
	snapshots hraft.SnapshotStore
	trans     hraft.Transport
	first     *hraft.Server // not nil: bootstrap with it, if there is no state
}

// start runs in its own goroutine because hashicorp/raft panics when it cannot read its log, and because a storage
// failure ends the goroutine that meets it.
func (p parts) start(f *failStop, file string) (node *hraft.Raft, err error) {
	done := make(chan struct{})
	err = errors.New("storage failed")
	go func() {
		defer close(done)
		defer func() {
			if cause := recover(); cause != nil {
				err = f.fail(file, "read the log", fmt.Errorf("%v", cause))
			}
		}()
		node, err = p.startHere()
	}()
	<-done
	if f.Err() != nil {
		err = f.Err()
	}
	if err != nil && node != nil {
		err = errors.Join(err, node.Shutdown().Error())
		node = nil
	}
	return node, err
}

func (p parts) startHere() (*hraft.Raft, error) {
	if p.first != nil {
		cfg := hraft.Configuration{Servers: []hraft.Server{*p.first}}
		err := hraft.BootstrapCluster(p.conf, p.logs, p.stable, p.snapshots, p.trans, cfg)
		if err != nil && !errors.Is(err, hraft.ErrCantBootstrap) {
			return nil, fmt.Errorf("bootstrap: %w", err)
		}
	}
	return hraft.NewRaft(p.conf, p.fsm, p.logs, p.stable, p.snapshots, p.trans)
}

// close closes everything. The connections are closed first, so that neither side waits for the other. Goroutines that
// hang with the disk are left behind.
func (s *openStorage) close() error {
	if s.trans != nil {
		_ = s.trans.Close() // closes the stream
	}
	_ = s.stream.Close()
	var err error
	if s.node != nil {
		err = within(s.failStop.stopTimeout(), "raft", func() error { return s.node.Shutdown().Error() })
	}
	if s.trans != nil {
		<-s.trans.ended
		s.replicator.sending.Wait()
	}
	s.stream.wait()
	if dbErr := s.sealedDisk.close(); dbErr != nil {
		err = errors.Join(err, fmt.Errorf("close raft log: %w", dbErr))
	}
	return err
}
