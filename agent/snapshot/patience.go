package snapshot

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/docker/go-units"
)

const (
	// patienceTime is how long a patient caller repeats one request.
	patienceTime = 10 * time.Minute
	// reportEvery is the least time between two reports to such a caller.
	reportEvery = 30 * time.Second
)

type patienceKey struct{}

// patience tells a caller why its requests are being repeated.
type patience struct {
	limit  time.Duration
	report func(error)

	mu   sync.Mutex
	last time.Time
}

// WithPatience returns a context for work that a failed request would send back to its start, such as a restore. With
// it, each request to a bucket is repeated for ten minutes after a stall, a lost connection or a server's error.
// Without it, a request fails after a few seconds, or after its first stall. The same applies until the bucket has
// answered once, because its address may be wrong.
//
// report gets a text for users about the first failure, and then at most every 30 seconds, on any goroutine.
func WithPatience(ctx context.Context, report func(error)) context.Context {
	return WithPatienceFor(ctx, patienceTime, report)
}

// WithPatienceFor is WithPatience with another limit for each request.
func WithPatienceFor(ctx context.Context, limit time.Duration, report func(error)) context.Context {
	return context.WithValue(ctx, patienceKey{}, &patience{limit: limit, report: report})
}

// withoutPatience returns a context for requests that the work can do without.
func withoutPatience(ctx context.Context) context.Context {
	return context.WithValue(ctx, patienceKey{}, nil)
}

func (p *patience) note(err error) {
	p.mu.Lock()
	due := time.Since(p.last) >= reportEvery
	if due {
		p.last = time.Now()
	}
	p.mu.Unlock()
	if due {
		p.report(fmt.Errorf("%w; trying again for up to %s", err, strings.ToLower(units.HumanDuration(p.limit))))
	}
}
