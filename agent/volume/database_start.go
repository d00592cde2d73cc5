package volume

import (
	"context"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/dbimage"
)

// The tasks of a database that fails at its first start leave snapshots without a database. The next scheduled one may
// be an hour away, and only a snapshot discovers PostgreSQL's WAL. So a task that keeps running gets one of its own.

// minDatabase is less than the files that any database server initializes, except for Redis and its relatives.
const minDatabase = 1 << 20

// lacksDatabase reports whether a snapshot shows no sign of the database that an image would create.
func lacksDatabase(h snapshot.Header, v *state.VolumeSet, image string) bool {
	if dbimage.IsPostgres(image) && followsWAL(v) {
		return h.Postgres == nil
	}
	return h.Size < minDatabase
}

// databaseWatch finds out when a snapshot is due for a database that has started. It is for one goroutine.
type databaseWatch struct {
	*set
	// newest is the holder's newest snapshot, which is read when it is first needed.
	newest *snapshot.Header
	// tried is when the last attempt at a snapshot began, or zero.
	tried time.Time
}

// check reports whether a snapshot is due. If not, again fires when that may have changed without new assignments.
func (w *databaseWatch) check(ctx context.Context, v *state.VolumeSet) (isDue bool, again <-chan time.Time) {
	for _, t := range w.tasks(v) {
		image := t.Spec.ContainerSpec.Image
		if !isLive(t) || t.Task.Hook || !dbimage.IsServer(image) {
			continue
		}

		if w.newest == nil {
			h, _, _ := w.set.newest(ctx) // prune reports the error
			w.newest = &h
		}
		if !lacksDatabase(*w.newest, v, image) {
			continue
		}

		since := w.n.cfg.RunningSince(t.Task.ID)
		settled := since.Add(startTime)
		switch {
		case since.IsZero(), time.Now().Before(settled):
			again = time.After(walEvery)
		case w.tried.Before(settled) && w.newest.Time.Before(settled):
			return true, nil
		}
	}

	return false, again
}
