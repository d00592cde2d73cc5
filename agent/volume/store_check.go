package volume

import (
	"context"
	"errors"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/state"
)

// checkStoreEvery is how often a holder that uploads nothing checks that the off-site store still has its snapshot.
const checkStoreEvery = 10 * time.Minute

// checkStore returns nil if the off-site store has what was sent. Otherwise it makes the next upload due at once,
// which either repairs the store or reports why it fails. The leader is told of a loss.
func (to *sender) checkStore(ctx context.Context) error {
	to.checked = time.Now()
	err := to.confirm(ctx)
	if err == nil {
		return nil
	}

	to.at = time.Time{}
	if errors.Is(err, snapshot.ErrLost) {
		to.last = snapshot.Header{}
		to.tellLoss(err)
	}
	return err
}

// confirm is snapshot.Repository.Confirm for the copy that `status` promises.
func (to *sender) confirm(ctx context.Context) error {
	promised := to.promisedCopy()
	if promised.Snapshot == "" {
		return nil
	}

	if err := to.open(ctx); err != nil {
		return err
	}
	return to.store.Confirm(ctx, promised.Snapshot, promised.Taken)
}

// promisedCopy returns the off-site copy that this node has reported last, or else the one that the set had before.
func (to *sender) promisedCopy() state.VolumeCopy {
	to.mu.Lock()
	defer to.mu.Unlock()

	for _, c := range to.report.Copies {
		if c.Node == state.OffSite && c.Snapshot != "" {
			return c
		}
	}
	return to.v.ConfirmedCopy(state.OffSite)
}

// tellLoss asks the leader to count a loss of the store. That restarts the uploads of all its sets.
func (to *sender) tellLoss(loss error) {
	var isNew bool
	to.tell(to.v, func(r *state.VolumeSetReport) {
		isNew = r.StoreLosses == 0
		r.StoreLosses = to.v.StoreLosses + 1
	})

	if isNew {
		to.log.Warn("the off-site store has lost data: uploading it again", "volumes", to.v.Volumes, "err", loss)
	}
}
