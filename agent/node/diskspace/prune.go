package diskspace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/build"
	"github.com/docker/docker/api/types/image"

	"github.com/meshswarm/meshswarm/agent/api"
)

// hasUsersTag reports whether an image has a tag other than those of sandbox images. Each version of the node leaves
// one of those, and loads it again if it is missing.
func (k *Keeper) hasUsersTag(i image.Summary) bool {
	return slices.ContainsFunc(i.RepoTags, func(tag string) bool {
		return !strings.HasPrefix(strings.TrimPrefix(tag, "localhost/"), k.cfg.SandboxRepository+":") // Podman's prefix
	})
}

// Prune removes the build caches, and without waiting the unneeded images that are the node's own or have no tag. With
// all, it removes every unneeded image. It does what it can, and lists the failures in its result.
func (k *Keeper) Prune(ctx context.Context, all bool) (out api.Pruned, _ error) {
	if err := k.takeTurn(ctx); err != nil {
		return out, err
	}
	defer k.endTurn()
	before := k.free()
	note := func(what string, err error) {
		if err != nil {
			out.Errors = append(out.Errors, fmt.Sprintf("%s: %v", what, err))
		}
	}
	k.cfg.SweepUploads(math.MaxInt64)
	k.cfg.ShrinkCache(math.MaxInt64) // first, because the next step needs space for its record
	note("collect images", k.cfg.Images.Collect(ctx, true, time.Now()))
	_, err := k.removeImages(ctx, func(fetched, others []image.Summary) []image.Summary {
		if all {
			return append(fetched, others...)
		}
		unclaimed := slices.DeleteFunc(slices.Clone(others), k.hasUsersTag)
		out.UsersImages = len(others) - len(unclaimed)
		return append(fetched, unclaimed...)
	})
	note("remove images", err)
	k.cfg.ShrinkCache(math.MaxInt64)
	if !k.cfg.Builtin {
		_, err := k.cfg.Engine.BuildCachePrune(ctx, build.CachePruneOptions{})
		if !errdefs.IsNotFound(err) { // Podman's cache consists of images without tags
			note("prune the engine's build cache", err)
		}
	}
	out.Freed = k.freedSince(before)
	for i, d := range k.cfg.Disks() {
		if i == 0 || d.Free < out.Free {
			out.Free = d.Free
		}
	}
	return out, nil
}

// PruneImages is Docker's pruning of images, but it keeps those that the swarm needs. It removes the selected ones of
// the rest.
func (k *Keeper) PruneImages(ctx context.Context, selects func(image.Summary) bool) (image.PruneReport, error) {
	if err := k.takeTurn(ctx); err != nil {
		return image.PruneReport{}, err
	}
	defer k.endTurn()
	before := k.free()
	removed, err := k.removeImages(ctx, func(fetched, others []image.Summary) []image.Summary {
		return slices.DeleteFunc(append(fetched, others...), func(i image.Summary) bool { return !selects(i) })
	})
	if errdefs.IsUnavailable(err) {
		err = nil // like an image that a container uses, one in doubt just stays
	}
	report := image.PruneReport{ImagesDeleted: removed}
	if len(removed) > 0 {
		report.SpaceReclaimed = k.freedSince(before)
	}
	return report, err
}

// removeImages removes the unneeded images that choose returns. Docker and Podman list an image's untagged parent only
// when the image is gone, so it repeats until nothing more goes.
func (k *Keeper) removeImages(
	ctx context.Context, choose func(fetched, others []image.Summary) []image.Summary,
) (done []image.DeleteResponse, _ error) {
	for {
		fetched, others, doubt := k.cfg.Images.Unneeded(ctx)
		if doubt != nil && !errdefs.IsUnavailable(doubt) {
			return done, doubt
		}
		var failures []error
		had := len(done)
		for _, i := range choose(fetched, others) {
			responses, err := k.removeImage(ctx, i)
			failures = append(failures, err)
			done = append(done, responses...)
		}
		if !slices.ContainsFunc(done[had:], func(r image.DeleteResponse) bool { return r.Deleted != "" }) {
			return done, cmp.Or(errors.Join(failures...), doubt)
		}
	}
}

// removeImage never uses force. It has only the built-in engine remove the parents, which are cached steps there. In
// another engine, a service may need an untagged parent.
func (k *Keeper) removeImage(ctx context.Context, i image.Summary) (done []image.DeleteResponse, _ error) {
	for _, name := range slices.Concat(i.RepoTags, i.RepoDigests, []string{i.ID}) {
		responses, err := k.cfg.Engine.ImageRemove(ctx, name, image.RemoveOptions{PruneChildren: k.cfg.Builtin})
		if errdefs.IsConflict(err) {
			break // another image is built on it, or a container has just been made
		}
		if err != nil && !errdefs.IsNotFound(err) {
			return done, fmt.Errorf("image %s: %w", name, err)
		}
		done = append(done, responses...)
	}
	return done, nil
}

func (k *Keeper) free() (bytes uint64) {
	for _, d := range k.cfg.Disks() {
		bytes += d.Free
	}
	return bytes
}

func (k *Keeper) freedSince(before uint64) uint64 { return max(k.free(), before) - before }
