package diskspace

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/docker/docker/api/types"
	"github.com/docker/docker/api/types/image"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
)

// measureTimeout bounds the engine's walk through its volumes.
const measureTimeout = 2 * time.Minute

// Usage measures what takes the space of the node's disks. What it cannot measure counts as Other, with a warning.
func (k *Keeper) Usage(ctx context.Context) api.DiskUsage {
	u := api.DiskUsage{Disks: k.cfg.Disks()}
	warn := func(what string, err error) {
		if err != nil {
			u.Warnings = append(u.Warnings, fmt.Sprintf("%s: %v", what, err))
		}
	}
	measure := func(path string) uint64 {
		size, err := sizeOf(path)
		warn("measure "+path, err)
		return size
	}
	u.Snapshots = measure(filepath.Join(k.cfg.DataDir, datadir.Snapshots))
	u.Raft = measure(filepath.Join(k.cfg.DataDir, datadir.Raft))
	u.Logs = measure(filepath.Join(k.cfg.DataDir, datadir.Logs))
	for _, file := range k.cfg.LogFiles {
		u.Logs += measure(file)
	}
	u.Images = measure(filepath.Join(k.cfg.DataDir, datadir.Layers))
	u.BuildCache, _ = sizeOf(filepath.Join(k.cfg.DataDir, datadir.Build)) // layers may have closed directories
	u.BuildCache += measure(filepath.Join(k.cfg.DataDir, datadir.Uploads))

	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()
	engine, err := k.cfg.Engine.DiskUsage(ctx, types.DiskUsageOptions{})
	warn("images, containers, the build cache and volumes count as other", err)
	addEngine(&u, engine)
	fetched, others, err := k.cfg.Images.Unneeded(ctx)
	warn("images do not count as reclaimable", err)
	prunable := append(fetched, slices.DeleteFunc(others, k.hasUsersTag)...)
	u.Reclaimable = u.BuildCache + ownSize(engine.Images, prunable)

	var used uint64
	for _, d := range u.Disks {
		used += d.Size - d.Free
	}
	known := u.Images + u.Containers + u.BuildCache + u.Volumes + u.Snapshots + u.Logs + u.Raft
	u.Other = max(used, known) - known
	return u
}

// addEngine adds what an engine has measured. It reports -1 for a size that it does not know.
func addEngine(u *api.DiskUsage, engine types.DiskUsage) {
	var unshared, mostShared int64
	for _, i := range engine.Images {
		unshared += i.Size - max(0, i.SharedSize)
		mostShared = max(mostShared, i.SharedSize)
	}
	if engine.LayersSize > 0 {
		u.Images += uint64(engine.LayersSize)
	} else { // some versions of Podman report no total
		u.Images += uint64(max(0, unshared+mostShared))
	}
	for _, c := range engine.Containers {
		u.Containers += uint64(max(0, c.SizeRw))
	}
	for _, r := range engine.BuildCache {
		if !r.Shared {
			u.BuildCache += uint64(max(0, r.Size))
		}
	}
	for _, v := range engine.Volumes {
		if v.UsageData != nil {
			u.Volumes += uint64(max(0, v.UsageData.Size))
		}
	}
}

// ownSize returns the size of the layers that each of some images shares with no other.
func ownSize(measured []*image.Summary, some []image.Summary) (size uint64) {
	for _, m := range measured {
		// Podman lists IDs without the algorithm, depending on its version.
		id := strings.TrimPrefix(m.ID, "sha256:")
		if slices.ContainsFunc(some, func(i image.Summary) bool { return strings.HasSuffix(i.ID, id) }) {
			size += uint64(max(0, m.Size-max(0, m.SharedSize)))
		}
	}
	return size
}

// sizeOf returns the space that a file or a directory takes, as far as it can be read, and the first failure. What is
// missing takes none.
func sizeOf(path string) (size uint64, failure error) {
	_ = filepath.WalkDir(path, func(_ string, entry fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = entry.Info()
		}
		if err == nil {
			size += uint64(info.Sys().(*syscall.Stat_t).Blocks) * 512
		} else if failure == nil && !errors.Is(err, fs.ErrNotExist) {
			failure = err
		}
		return nil
	})
	return size, failure
}
