package engine

import (
	"context"
	"runtime"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/internal/lag"
)

// slotTime is how long a check may hold its slot, not counting time that the node loses. A check that takes longer is
// probably waiting, and must not hold up the others.
const slotTime = 200 * time.Millisecond

// checkSlots limits how many health checks begin at once. On a node that is short of processor time, dozens of checks
// would pile up, each with the same share as the agent, which could then no longer send its heartbeats.
type checkSlots struct {
	lag   *lag.Meter
	taken chan struct{}
}

func newCheckSlots(m *lag.Meter) checkSlots {
	return checkSlots{lag: m, taken: make(chan struct{}, max(2, runtime.GOMAXPROCS(0)))}
}

// acquire waits for a slot. Checks get them in the order in which they asked.
func (s checkSlots) acquire(ctx context.Context) (release func(), _ error) {
	select {
	case s.taken <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	free := sync.OnceFunc(func() { <-s.taken })
	stop := s.lag.AfterFunc(slotTime, free)
	return func() {
		stop()
		free()
	}, nil
}
