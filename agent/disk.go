package agent

import (
	"context"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/lib/ctxtime"
)

const (
	// collectImagesEvery is the time between two rounds.
	collectImagesEvery = time.Minute
	// tightDisk is the fraction of free space below which a disk counts as nearly full.
	tightDisk = 0.15
)

// collectImages removes the images that this node has fetched, and those with a project's files, when
// they are no longer needed.
func (u *imageUpkeep) collectImages(ctx context.Context) error {
	for ctxtime.Sleep(ctx, collectImagesEvery) == nil {
		var s unix.Statfs_t
		if unix.Statfs(u.executor.RootDir(), &s) != nil {
			_ = unix.Statfs(u.dataDir, &s) // this account cannot see the engine's directory
		}
		round, cancel := context.WithTimeout(ctx, 10*time.Minute)
		err := u.exchange.Collect(round, float64(s.Bavail) < tightDisk*float64(s.Blocks), time.Now())
		cancel()
		if err != nil && ctx.Err() == nil {
			u.log.Warn("remove images that no service needs", "err", err)
		}
	}
	return nil
}
