// Package ctxtime keeps the names of a released package. The code is in internal/lib/ctxtime.
package ctxtime

import (
	"context"
	"iter"
	"time"

	"github.com/meshswarm/meshswarm/internal/lib/ctxtime"
)

// Sleep returns nil after d, or the context's cause as soon as ctx ends.
//
// Deprecated: This is a helper for meshswarm's own packages. It remains for compatibility.
func Sleep(ctx context.Context, d time.Duration) error { return ctxtime.Sleep(ctx, d) }

// Ticks yields the time once in each period, until ctx ends.
//
// Deprecated: This is a helper for meshswarm's own packages. It remains for compatibility.
func Ticks(ctx context.Context, period time.Duration) iter.Seq[time.Time] {
	return ctxtime.Ticks(ctx, period)
}
