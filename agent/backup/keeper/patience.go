package keeper

import (
	"context"
	"errors"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot"
)

// busyTime is how long Patiently repeats requests. It is shorter than the time for which the command waits.
const busyTime = 80 * time.Second

// Patiently returns a context for the setup of backups, whose requests outlast a store that is busy for a minute. If
// the store stays busy, the context ends with the store's error. The caller must call stop.
func Patiently(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	began := time.Now()

	patient := snapshot.WithPatience(ctx, func(err error) {
		if time.Since(began) > busyTime {
			cancel(errors.Unwrap(err)) // without the promise to try again
		}
	})
	return patient, func() { cancel(nil) }
}
