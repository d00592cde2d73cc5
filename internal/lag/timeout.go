package lag

import (
	"context"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// Lost time makes a timeout at most maxFactor times as long, and adds at most maxExtension.
const (
	maxFactor    = 10
	maxExtension = 2 * time.Minute
)

// Left returns what remains of a timeout, without counting lost time. It is not positive once the timeout has expired.
func (m *Meter) Left(began time.Time, limit time.Duration) time.Duration {
	now := time.Now()
	most := min((maxFactor-1)*min(limit, maxExtension), maxExtension)
	return limit - (now.Sub(began) - min(m.lostIn(span{began, now}), most))
}

// AfterFunc calls f in its own goroutine when a timeout has expired (see Left), unless stop was called before.
func (m *Meter) AfterFunc(limit time.Duration, f func()) (stop func()) {
	began := time.Now()
	ctx, cancel := context.WithCancel(context.Background())
	timer := time.AfterFunc(limit, func() {
		for left := m.Left(began, limit); left > 0; left = m.Left(began, limit) {
			if ctxtime.Sleep(ctx, left) != nil {
				return
			}
		}
		f()
	})
	return func() {
		timer.Stop()
		cancel()
	}
}

// WithTimeout is like context.WithTimeout for a timeout that lost time extends (see Left). The context gets no
// deadline, and only its context.Cause is context.DeadlineExceeded.
func (m *Meter) WithTimeout(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	return m.WithTimeoutCause(ctx, limit, context.DeadlineExceeded)
}

// WithTimeoutCause is like WithTimeout with another cause.
func (m *Meter) WithTimeoutCause(
	ctx context.Context, limit time.Duration, cause error,
) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := m.AfterFunc(limit, func() { cancel(cause) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}
