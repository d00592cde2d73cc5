package snapshot

import (
	"fmt"
	"syscall"
)

// Snapshots share a node's disk with its volumes. They leave a twentieth of it free, but at most maxReserve. Changes
// of less than a pack may go on down to minReserve, so that a disk which others have filled does not end all copies.
const minReserve, maxReserve = 256 << 20, 2 << 30

// fits returns an error if a new pack would use up the reserve.
func (r *Repository) fits(size int) error {
	if r.isOffSite() {
		return nil
	}
	free, total := r.space(r.dir)
	reserve := min(maxReserve, total/20)
	if size < packSize {
		reserve = min(reserve, minReserve)
	}
	if total > 0 && free < uint64(size)+reserve {
		return fmt.Errorf("%w: snapshots leave the last %d MiB of the node's disk free; free some space, or keep fewer",
			syscall.ENOSPC, reserve>>20)
	}
	return nil
}

// Tight reports whether a node's disk has less than twice the reserve free.
func (r *Repository) Tight() bool {
	free, total := r.space(r.dir)
	return total > 0 && free < 2*min(maxReserve, total/20)
}

// Stored returns the size of a node's packs and WAL, as of their last use.
func (r *Repository) Stored() int64 {
	_, size := r.cachedStore(0).index.list()
	return size + r.tail.stored.Load()
}
