package site

import (
	"net/netip"
	"slices"
	"sync"
	"time"
	"unique"

	"github.com/meshswarm/meshswarm/internal/budget"
)

const (
	// maxBuckets limits the buckets of all sites together, which then take less than 4 MiB. A sweep leaves at most
	// keptBuckets, so that its cost is spread over many new clients.
	maxBuckets  = 1 << 15
	keptBuckets = maxBuckets / 4 * 3
	// sweepEvery is how often a request drops the buckets that are full. No timer does, so an idle node stays idle.
	sweepEvery = time.Minute
	// refusalLogEvery is how often a client's refusals at one site are logged.
	refusalLogEvery = time.Minute
)

// buckets has a token bucket for each rate limit and client. A client without an entry has a full bucket. It is safe
// for concurrent use.
type buckets struct {
	epoch time.Time // the other times count from it

	mu    sync.Mutex
	all   map[bucketKey]bucket
	swept time.Duration
}

type bucketKey struct {
	limit  unique.Handle[string]
	client [16]byte
}

// bucket stores the time at which it is full again, instead of a number of tokens, so it needs no refilling.
type bucket struct {
	full time.Duration
	// seen is the time of the latest request. Refusals before quietUntil are not logged.
	seen, quietUntil time.Duration
}

func newBuckets() *buckets { return &buckets{epoch: time.Now(), all: map[bucketKey]bucket{}} }

// take takes a token from a client's bucket, and returns 0. If there is none, it returns the time until the next one,
// and whether the client's refusals have been logged lately. A refusal costs no token.
func (bs *buckets) take(limit *rateLimit, client netip.Addr) (wait time.Duration, isRepeated bool) {
	key := bucketKey{limit.id, budget.ClientOf(client).Addr().As16()}
	bs.mu.Lock()
	defer bs.mu.Unlock()
	now := time.Since(bs.epoch) // under the lock, so that it never goes back
	b, known := bs.all[key]
	lacksRoom := !known && len(bs.all) >= maxBuckets
	if lacksRoom || now-bs.swept >= sweepEvery {
		bs.sweepLocked(now)
	}
	b.seen = now
	full := max(b.full, now) + limit.interval
	wait = max(full-now-limit.refill, 0)
	switch {
	case wait == 0:
		b.full = full
	case now < b.quietUntil:
		isRepeated = true
	default:
		b.quietUntil = now + refusalLogEvery
	}
	bs.all[key] = b
	return wait, isRepeated
}

// sweepLocked drops the buckets that are full. If the table is still crowded, it also drops those of the clients that
// have been silent for longest. It builds a new map, because a map never shrinks.
func (bs *buckets) sweepLocked(now time.Duration) {
	seen := make([]time.Duration, 0, len(bs.all))
	for _, b := range bs.all {
		if b.full > now {
			seen = append(seen, b.seen)
		}
	}
	cutoff := time.Duration(-1)
	if len(seen) > keptBuckets {
		slices.Sort(seen)
		cutoff = seen[len(seen)-keptBuckets-1]
	}
	kept := make(map[bucketKey]bucket, len(seen))
	for key, b := range bs.all {
		if b.full > now && b.seen > cutoff {
			kept[key] = b
		}
	}
	bs.all, bs.swept = kept, now
}
