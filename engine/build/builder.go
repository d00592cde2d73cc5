package build

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net/http"
	"time"

	"github.com/containerd/errdefs"
	buildtypes "github.com/docker/docker/api/types/build"
	"github.com/opencontainers/go-digest"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/imagestore"
	"github.com/meshswarm/meshswarm/netstack/firewall"
)

const (
	// maxBuilds is how many builds may run or wait. Each has its context on the disk.
	maxBuilds = 8
	// The cache has at most maxCache bytes, and a quarter of what the disk has left. It keeps nothing that has not been
	// used for maxUnused.
	maxCache  = 10 << 30
	maxUnused = 30 * 24 * time.Hour
	// leastLimit leaves only the steps of listed images in the cache. A limit of 0 removes those, too.
	leastLimit = 1
	// pruneEvery is how often the cache is pruned without a build.
	pruneEvery = time.Hour
	// worthRetrying is how many bytes the cache must give back for a build to run again after it has filled the disk.
	worthRetrying = 1 << 20
)

// Config is what a Builder needs.
type Config struct {
	Images imagestore.Steps
	Runner Runner
	// PullOptions returns the settings for registries, without a login.
	PullOptions func() (imagestore.PullOptions, error)
	// Firewall returns the node's present firewall. If it is nil, a build with the option egress=public fails.
	Firewall func() *firewall.Firewall
	// Outer is nil if the builder is a part of the node's engine.
	Outer Outer
	// Dir is a directory on the disk of the images, for files without a name.
	Dir    string
	Logger *slog.Logger
}

// Builder builds images, one at a time. Its methods may be called concurrently.
type Builder struct {
	cfg Config
	// admitted and turn are semaphores. admitted has an element for each build that runs or waits. turn has room for
	// one, and only its holder may change the cache.
	admitted, turn chan struct{}
	// contents caches the digests of files in images, which would take long to read for each build. turn guards it.
	contents map[string]digest.Digest
	// statfs describes the disk; tests replace it.
	statfs func(string, *unix.Statfs_t) error
}

// New returns a Builder.
func New(cfg Config) *Builder {
	return &Builder{
		cfg: cfg, admitted: make(chan struct{}, maxBuilds), turn: make(chan struct{}, 1),
		contents: map[string]digest.Digest{}, statfs: unix.Statfs,
	}
}

// Run keeps the cache within its bounds until ctx ends. Then it waits for the running build, whose request the caller
// must end, and lets no other begin.
func (b *Builder) Run(ctx context.Context) error {
	tick := time.NewTicker(pruneEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			b.turn <- struct{}{}
			return nil
		case <-tick.C:
			b.turn <- struct{}{}
			b.bound()
			<-b.turn
		}
	}
}

// Build answers Docker's POST /build, whose form has been parsed. It returns the errors that it finds before it has
// begun to answer; later ones are the answer's last message.
func (b *Builder) Build(ctx context.Context, w http.ResponseWriter, r *http.Request) error {
	req, err := parseRequest(r)
	if err != nil {
		return invalid(err)
	}
	select {
	case b.admitted <- struct{}{}:
		defer func() { <-b.admitted }()
	default:
		return errdefs.ErrUnavailable.WithMessage(fmt.Sprintf("this node has %d builds already: try later", maxBuilds))
	}
	defer req.close()
	if err := req.readBody(ctx, r.Body, b.cfg.Dir); err != nil {
		return invalid(err)
	}
	out := newOutput(w, req)
	image, err := b.build(ctx, req, out)
	out.finish(image, err)
	return nil
}

func invalid(err error) error { return errdefs.ErrInvalidArgument.WithMessage(err.Error()) }

func (b *Builder) build(ctx context.Context, req *request, out *output) (digest.Digest, error) {
	if err := b.wait(ctx, func() { out.print("Waiting for another build on this node") }); err != nil {
		return "", err
	}
	defer func() { <-b.turn }()
	had, _ := b.free() // bound reports the error
	image, err := b.attempt(ctx, req, out)
	if !errors.Is(err, unix.ENOSPC) {
		return image, err
	}
	b.shrink(math.MaxInt64)
	if has, _ := b.free(); has < had+worthRetrying {
		return "", err
	}
	out.print("The disk is full: building again, after emptying the build cache")
	return b.attempt(ctx, req, out)
}

// attempt runs a build. The caller has the turn.
func (b *Builder) attempt(ctx context.Context, req *request, out *output) (digest.Digest, error) {
	j := &job{Builder: b, request: req, out: out, bases: map[string]imagestore.Image{}, made: map[string]bool{}}
	defer func() {
		for _, release := range j.held {
			release()
		}
		if len(j.made) > 0 {
			b.bound()
		}
	}()
	return j.run(ctx)
}

// wait acquires b.turn. If that would block, it calls waiting first.
func (b *Builder) wait(ctx context.Context, waiting func()) error {
	select {
	case b.turn <- struct{}{}:
		return nil
	default:
		waiting()
	}
	select {
	case b.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// bound prunes what is beyond the cache's bounds. The caller has the turn.
func (b *Builder) bound() {
	free, err := b.free()
	if err == nil {
		_, err = b.prune(min(maxCache, max(leastLimit, free/4)), time.Now().Add(-maxUnused))
	}
	b.logPruning(err)
}

func (b *Builder) free() (int64, error) {
	var disk unix.Statfs_t
	err := b.statfs(b.cfg.Dir, &disk)
	return int64(disk.Bavail) * int64(disk.Bsize), err
}

func (b *Builder) logPruning(err error) {
	if err != nil {
		b.cfg.Logger.Error("prune the build cache", "err", err)
	}
}

// ifIdle calls prune with the turn, and returns its result. While a build runs, it returns 0 at once.
func (b *Builder) ifIdle(prune func() int64) int64 {
	select {
	case b.turn <- struct{}{}:
		defer func() { <-b.turn }()
		return prune()
	default:
		return 0
	}
}

// Shrink frees so many bytes of the cache if it can, the least recently used first, and returns how many it has freed.
// It does nothing while a build runs. That build empties the cache by itself if it needs the space.
func (b *Builder) Shrink(bytes int64) int64 {
	return b.ifIdle(func() int64 { return b.shrink(bytes) })
}

// shrink is Shrink for a caller that has the turn.
func (b *Builder) shrink(bytes int64) int64 {
	size := b.cfg.Images.StepsSize() + b.cfg.Runner.CachesSize()
	freed, err := b.prune(max(leastLimit, size-bytes), time.Time{})
	b.logPruning(err)
	return freed
}

// PruneStepsOf removes the steps that only led to images which are gone, and returns the bytes that it has freed. While
// a build runs, they stay in the cache.
func (b *Builder) PruneStepsOf(gone []imagestore.Image) int64 {
	return b.ifIdle(func() int64 {
		freed, err := b.cfg.Images.PruneStepsOf(gone)
		b.logPruning(err)
		return freed
	})
}

// Prune removes from the cache what has not been used since a time, which may be zero, and the least recently used of
// the rest until it has at most limit bytes. It waits for a running build, and returns the bytes that it has freed.
func (b *Builder) Prune(ctx context.Context, limit int64, unusedSince time.Time) (int64, error) {
	if err := b.wait(ctx, func() {}); err != nil {
		return 0, err
	}
	defer func() { <-b.turn }()
	return b.prune(limit, unusedSince)
}

// prune shrinks the cache to limit. Cache mounts may keep at most half of it, because cached steps save more time.
func (b *Builder) prune(limit int64, unusedSince time.Time) (int64, error) {
	mounts, mountsErr := b.cfg.Runner.PruneCaches(limit/2, unusedSince)
	forSteps := max(min(limit, leastLimit), limit-b.cfg.Runner.CachesSize())
	steps, err := b.cfg.Images.PruneSteps(forSteps, unusedSince)
	return mounts + steps, errors.Join(mountsErr, err)
}

// DiskUsage implements the backend of Docker's system router: a record for all steps, and one for all cache mounts.
func (b *Builder) DiskUsage(context.Context) (records []*buildtypes.CacheRecord, _ error) {
	for _, r := range []*buildtypes.CacheRecord{
		{ID: "steps", Type: "regular", Description: "layers of steps", Size: b.cfg.Images.StepsSize()},
		{ID: "mounts", Type: "exec.cachemount", Description: "cache mounts", Size: b.cfg.Runner.CachesSize()},
	} {
		r.InUse, r.CreatedAt = len(b.turn) > 0, time.Now()
		if r.Size > 0 {
			records = append(records, r)
		}
	}
	return records, nil
}
