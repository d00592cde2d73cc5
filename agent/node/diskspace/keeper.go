// Package diskspace keeps room on a node's disks, says what takes it, and frees more when an admin asks.
//
// By itself a node gives up only what is its own: the images that agent/worker/imagecopy collects, cached uploads, and
// the caches of the built-in builders. Docker's build cache also holds the user's builds, and nothing tells them apart,
// so it comes last, and only on a node where deploys have built. Logs and snapshots keep to their own budgets, and
// volumes are never touched.
//
// Run is the only goroutine. Requests run beside it, and take turns with it to remove images.
//
//	keeper.go  when a disk is short of space, and the rounds that free it
//	prune.go   `system prune` and `image prune`
//	usage.go   `system df`
package diskspace

import (
	"context"
	"log/slog"
	"math"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types"
	"github.com/docker/docker/api/types/build"
	"github.com/docker/docker/api/types/image"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

const (
	// checkEvery is how often the free space is checked, and roundEvery how often a round runs in any case.
	checkEvery = 5 * time.Second
	roundEvery = time.Minute
	// firstRound is how soon after its start a node runs one. The images' grace periods begin with a round.
	firstRound = 15 * time.Second
	// roundTimeout bounds a round, and buildPatience how long a build waits for one.
	roundTimeout  = 10 * time.Minute
	buildPatience = 15 * time.Second

	// tightShare is the fraction of free space below which a disk counts as nearly full.
	tightShare = 0.15
	// Caches make way until that share is free, within these bounds. So they are gone before `status` warns, and before
	// snapshots or logs are given up, but a large disk keeps them.
	leastWanted, mostWanted = 512 << 20, 5 << 30
	// notableDrop is by how much a disk that is nearly short must have filled further, for a round before its time.
	notableDrop = 32 << 20
)

// Images knows which images the swarm needs (imagecopy.Exchange).
type Images interface {
	Collect(ctx context.Context, tight bool, now time.Time) error
	Unneeded(ctx context.Context) (fetched, others []image.Summary, _ error)
}

// Engine is the node's container engine (client.Client).
type Engine interface {
	DiskUsage(ctx context.Context, o types.DiskUsageOptions) (types.DiskUsage, error)
	BuildCachePrune(ctx context.Context, o build.CachePruneOptions) (*build.CachePruneReport, error)
	ImageRemove(ctx context.Context, name string, o image.RemoveOptions) ([]image.DeleteResponse, error)
}

// Config is what a Keeper needs.
type Config struct {
	DataDir string
	// LogFiles are the node's own logs.
	LogFiles []string
	// Disks returns the file systems of the data directory and of the engine.
	Disks  func() []api.Disk
	Images Images
	Engine Engine
	// Builtin is set if Engine is the built-in one.
	Builtin bool
	// HasBuilt reports whether deploys have lately built images in Engine.
	HasBuilt func() bool
	// SandboxRepository is the repository of the images that the node makes of its own binary (agent/worker/executor).
	SandboxRepository string
	// ShrinkCache frees so many bytes of the built-in builder's cache if it can, and returns how many it has freed.
	ShrinkCache func(bytes int64) int64
	// CacheDisks returns the file system with that cache, or none if there is no cache.
	CacheDisks func() []api.Disk
	// SweepUploads removes the cached uploads that have expired, and more of them until it has freed so many bytes.
	SweepUploads func(bytes int64)
	Logger       *slog.Logger
}

// Keeper keeps room on a node's disks. Its methods are safe for concurrent use.
type Keeper struct {
	cfg Config
	// asked takes requests for a round. Each is closed when its round has ended.
	asked chan chan struct{}
	// turn is a semaphore for removing images.
	turn chan struct{}
}

// New returns a Keeper.
func New(cfg Config) *Keeper {
	cfg.Logger = cfg.Logger.With("component", "space")
	return &Keeper{cfg: cfg, asked: make(chan chan struct{}), turn: make(chan struct{}, 1)}
}

// wanted returns how many bytes should be free on a disk.
func wanted(d api.Disk) uint64 {
	return min(max(uint64(tightShare*float64(d.Size)), leastWanted), mostWanted, d.Size/3)
}

// missing returns how many more bytes should be free on a disk.
func missing(d api.Disk) int64 { return int64(wanted(d) - min(wanted(d), d.Free)) }

// Spare returns how many bytes a cache may take before a disk is short of space.
func (k *Keeper) Spare() int64 {
	spare := int64(math.MaxInt64)
	for _, d := range k.cfg.Disks() {
		spare = min(spare, int64(d.Free-min(wanted(d), d.Free)))
	}
	return spare
}

// nearness returns by how many bytes the disks are below twice what should be free. From there on, rounds follow the
// disks' filling, so that the images' grace periods have passed when the space is needed.
func (k *Keeper) nearness() (bytes int64) {
	for _, d := range k.cfg.Disks() {
		bytes += int64(2*wanted(d) - min(2*wanted(d), d.Free))
	}
	return bytes
}

// shortage returns how many more bytes should be free on all disks, and whether one of them is nearly full.
func (k *Keeper) shortage() (bytes int64, tight bool) {
	for _, d := range k.cfg.Disks() {
		bytes += missing(d)
		tight = tight || float64(d.Free) < tightShare*float64(d.Size)
	}
	return bytes, tight || bytes > 0
}

// Run frees space until ctx ends: every minute, and at once when a disk runs short.
func (k *Keeper) Run(ctx context.Context) error {
	lastRound := time.Now().Add(firstRound - roundEvery)
	var unmet, near int64 // the shortage and the nearness that the last round has left
	for {
		done := make(chan struct{})
		select {
		case <-ctx.Done():
			return nil
		case done = <-k.asked:
		case <-time.After(ctxtime.UntilAligned(checkEvery)):
			short, _ := k.shortage()
			worse := (short > 0 && unmet == 0) || k.nearness() > near+notableDrop
			if !worse && time.Since(lastRound) < roundEvery {
				continue
			}
		}
		k.round(ctx)
		close(done)
		lastRound = time.Now()
		unmet, _ = k.shortage()
		near = k.nearness()
	}
}

// round removes the images whose time has come, and as much of the cache as the disk needs.
func (k *Keeper) round(ctx context.Context) {
	// These come first, because they need no answer of a manager, and no space for a record.
	short, _ := k.shortage()
	k.cfg.SweepUploads(short)
	k.shrinkCache()
	if k.takeTurn(ctx) != nil {
		return
	}
	defer k.endTurn()
	_, tight := k.shortage()
	bounded, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	if err := k.cfg.Images.Collect(bounded, tight, time.Now()); err != nil && ctx.Err() == nil {
		k.cfg.Logger.Warn("remove images that no service needs", "err", err)
	}
	k.shrinkCache() // it still has the layers of the removed images
	k.pruneEngineCache(bounded)
}

// pruneEngineCache removes the steps that no image has from Docker's build cache, if deploys have filled it and nothing
// else has freed enough.
func (k *Keeper) pruneEngineCache(ctx context.Context) {
	if short, _ := k.shortage(); short == 0 || k.cfg.Builtin || !k.cfg.HasBuilt() {
		return
	}
	switch report, err := k.cfg.Engine.BuildCachePrune(ctx, build.CachePruneOptions{}); {
	case errdefs.IsNotFound(err): // Podman's cache consists of images, which go with the last image that has them
	case err != nil:
		k.cfg.Logger.Warn("prune the engine's build cache", "err", err)
	case report.SpaceReclaimed > 0:
		k.cfg.Logger.Info("pruned the engine's build cache, because the disk is nearly full", "bytes",
			report.SpaceReclaimed)
	}
}

func (k *Keeper) shrinkCache() {
	for _, d := range k.cfg.CacheDisks() {
		if missing(d) == 0 {
			continue
		}
		if freed := k.cfg.ShrinkCache(missing(d)); freed > 0 {
			k.cfg.Logger.Info("pruned the build cache, because the disk is nearly full", "bytes", freed)
		}
	}
}

func (k *Keeper) takeTurn(ctx context.Context) error {
	select {
	case k.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (k *Keeper) endTurn() { <-k.turn }

// MakeRoom has Run free space now if a disk is short of it, and waits for that for a limited time. Call it before a
// build.
func (k *Keeper) MakeRoom(ctx context.Context) {
	if short, _ := k.shortage(); short == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, buildPatience)
	defer cancel()
	done := make(chan struct{})
	select {
	case k.asked <- done:
	case <-ctx.Done():
	}
	select {
	case <-done:
	case <-ctx.Done():
	}
}
