package mesh

import (
	"context"
	"encoding/binary"
	"sync"
	"time"

	"golang.zx2c4.com/wireguard/tai64n"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/wakeup"
)

const (
	// keepEvery is the shortest time between two calls of Config.KeepTime.
	keepEvery = 5 * time.Second
	// unkept bounds how far the handshakes of an earlier process can be ahead of the last time that it saved.
	unkept = time.Minute
	// stampStep is the resolution of WireGuard's timestamps.
	stampStep = 1 << 24
	// taiBase is the TAI64 label of 1970.
	taiBase = 1<<62 + 10
)

// handshakeClock supplies the timestamps of handshake initiations. A peer treats a timestamp that is not later than the
// previous one as a replay, so they must never go back, even if the machine's clock does.
type handshakeClock struct {
	now  func() time.Time
	used chan struct{} // capacity 1: last has changed

	mu   sync.Mutex
	last time.Time
}

// newHandshakeClock returns a clock that continues after kept, the time that an earlier process has saved, or zero.
func newHandshakeClock(now func() time.Time, kept time.Time) *handshakeClock {
	c := &handshakeClock{now: now, used: make(chan struct{}, 1)}
	if now().Before(kept) {
		c.last = kept.Add(unkept)
	}
	return c
}

// stamp returns the machine's time, or the moment after the last result if that is later.
func (c *handshakeClock) stamp() (s tai64n.Timestamp) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.now()
	now = time.Unix(now.Unix(), int64(now.Nanosecond()/stampStep*stampStep))
	if now.After(c.last) {
		c.last = now
	} else {
		c.last = c.last.Add(time.Nanosecond)
	}
	wakeup.Send(c.used)
	binary.BigEndian.PutUint64(s[:], uint64(taiBase+c.last.Unix()))
	binary.BigEndian.PutUint32(s[8:], uint32(c.last.Nanosecond()))
	return s
}

// keep calls save with the latest timestamp after handshakes, at most once in keepEvery, until ctx ends.
func (c *handshakeClock) keep(ctx context.Context, save func(time.Time)) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.used:
		}
		c.mu.Lock()
		last := c.last
		c.mu.Unlock()
		save(last)
		_ = ctxtime.Sleep(ctx, keepEvery)
	}
}
