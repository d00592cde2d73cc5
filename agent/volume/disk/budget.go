package disk

import (
	"context"
	"time"

	"github.com/meshswarm/meshswarm/agent/volume/copier"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	// stretchFactor times its expected length is the limit of a stretched pause. It is generous, because a pause that
	// is aborted has cost as much as one that succeeds.
	stretchFactor = 4
	// maxStretched caps that limit. The built-in engine excuses failed health checks for as long.
	maxStretched = 10 * time.Minute
	// stoppingLook is how often a stretched pause asks whether a writer has to stop.
	stoppingLook = 100 * time.Millisecond
)

// ErrStopping is the error of a capture that needs a stretched pause while a writer has to stop. A paused process
// handles no signal, so it would be killed at the end of its grace period.
var ErrStopping = reason.Errorf("a task that writes to the volumes is stopping")

// Stretch lets a pause exceed CaptureOptions.Budget.
type Stretch struct {
	// Last is how long the last pause took. The passes before a pause may miss a file that is busy only at times.
	Last time.Duration
	// Stopping reports whether a writer has to stop.
	Stopping func() bool
}

// limit returns how long writers may be paused, given the result of the last pass. It fails if the pause would not fit,
// or would delay a writer that has to stop.
func (o CaptureOptions) limit(last copier.Result) (time.Duration, error) {
	limit := o.Budget
	if o.Stretch != nil {
		limit = min(stretchFactor*max(o.Budget, last.Work, o.Stretch.Last), maxStretched)
	}
	if last.Work > limit {
		return 0, reason.Errorf("%w of %v: checking %d files and reading those that change takes %v",
			ErrBudget, limit, last.Files, last.Work.Round(time.Millisecond))
	}
	if o.Stretch != nil && last.Work > o.Budget && o.Stretch.Stopping() {
		return 0, ErrStopping
	}
	return limit, nil
}

// untilStopping returns a context that ends with ErrStopping once the budget is spent and a writer has to stop.
func (o CaptureOptions) untilStopping(ctx context.Context) (_ context.Context, release func()) {
	if o.Stretch == nil {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for wait := o.Budget; ctxtime.Sleep(ctx, wait) == nil; wait = stoppingLook {
			if o.Stretch.Stopping() {
				cancel(ErrStopping)
			}
		}
	}()
	return ctx, func() {
		cancel(nil)
		<-done
	}
}
