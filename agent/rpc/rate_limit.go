package rpc

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// What each caller may use of the control port, apart from streams: a few requests are worked on at once, more of them
// wait, and after a burst they are served at a rate.
const (
	maxAtOnce  = 16
	maxWaiting = 256
	burst      = 500
	requestGap = 10 * time.Millisecond // at the rate
)

// callerLimits limits how many requests of each caller are served at once and in a second.
type callerLimits struct {
	mu      sync.Mutex
	callers map[string]*callerLimit
}

// callerLimit is the limit of one caller.
type callerLimit struct {
	rate     *rate.Limiter
	slots    chan struct{}
	requests int // waiting or worked on; guarded by callerLimits.mu
}

func newCallerLimits() *callerLimits { return &callerLimits{callers: map[string]*callerLimit{}} }

// acquire waits until a request of caller may be served; release must be called after that. It refuses with ErrTooMany
// when too many wait already.
func (c *callerLimits) acquire(ctx context.Context, caller string) (release func(), err error) {
	l := c.add(caller)
	if l == nil {
		return nil, ErrTooMany.With("%d are waiting", maxWaiting)
	}
	if err = l.rate.Wait(ctx); err == nil {
		select {
		case l.slots <- struct{}{}:
			return func() { <-l.slots; c.done(l) }, nil
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
	}
	c.done(l)
	return nil, err
}

// add counts a request of caller. It returns nil when there are too many.
func (c *callerLimits) add(caller string) *callerLimit {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := c.callers[caller]
	if l == nil {
		c.dropIdle()
		l = &callerLimit{rate: rate.NewLimiter(rate.Every(requestGap), burst), slots: make(chan struct{}, maxAtOnce)}
		c.callers[caller] = l
	}
	if l.requests >= maxWaiting {
		return nil
	}
	l.requests++
	return l
}

func (c *callerLimits) done(l *callerLimit) {
	c.mu.Lock()
	defer c.mu.Unlock()
	l.requests--
}

// dropIdle drops the limits of callers that have not called for a while, on every 64th new one. It needs mu.
func (c *callerLimits) dropIdle() {
	if len(c.callers)%64 != 63 {
		return
	}
	for caller, l := range c.callers {
		if l.requests == 0 && l.rate.Tokens() >= burst {
			delete(c.callers, caller)
		}
	}
}

const (
	// lineGap is the least time between two lines with the same peer and message.
	lineGap = 10 * time.Second
	// maxLines limits how many pairs of peer and message are remembered. All further pairs share one line.
	maxLines = 1000
)

// LogLimiter logs what peers do that they may not do, and does not let them fill the log: there is one line in ten
// seconds for each peer and message. It has the number of times since the last one. Safe for concurrent use.
type LogLimiter struct {
	log *slog.Logger

	mu    sync.Mutex
	lines map[[2]string]*limitedLine // by peer and message
}

type limitedLine struct {
	at      time.Time
	skipped int // since then
}

// NewLogLimiter returns a LogLimiter that writes to log.
func NewLogLimiter(log *slog.Logger) *LogLimiter {
	return &LogLimiter{log: log, lines: map[[2]string]*limitedLine{}}
}

// Warn logs a message about peer (a node's ID, or an address); args are as in slog.
func (l *LogLimiter) Warn(peer, message string, args ...any) {
	if count := l.count(peer, message, time.Now()); count > 0 {
		l.log.Warn(message, append([]any{"peer", peer, "count", count}, args...)...)
	}
}

// count returns how often this has happened since the last line, or 0 if it is too early for the next line.
func (l *LogLimiter) count(peer, message string, now time.Time) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	key := [2]string{peer, message}
	if l.lines[key] == nil && len(l.lines) >= maxLines {
		maps.DeleteFunc(l.lines, func(_ [2]string, old *limitedLine) bool { return now.Sub(old.at) >= lineGap })
		if len(l.lines) >= maxLines {
			key = [2]string{}
		}
	}
	last := l.lines[key]
	if last == nil {
		last = &limitedLine{}
		l.lines[key] = last
	}
	if now.Sub(last.at) < lineGap {
		last.skipped++
		return 0
	}
	count := last.skipped + 1
	last.at, last.skipped = now, 0
	return count
}
