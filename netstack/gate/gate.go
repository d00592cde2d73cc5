package gate

import (
	"net/netip"
	"sync"
	"time"
)

// Linger is how long a service is in use after its last client has left, because the next request of a page or of a
// script follows soon. After that it is idle.
const Linger = 5 * time.Second

// Spec is what a gate has to do.
type Spec struct {
	// Stack is the service's stack, whose own tasks are never counted. They bypass the gate, except for those with the
	// addresses in Callers, which wait while it is closed.
	Stack   string
	Callers []netip.Addr
	// Idle is how long the service stays in the report after its last client has left. With 0, it is never there.
	Idle time.Duration
	// Closed makes new clients wait. Since tells one closure from the next. If Limit is not 0, the gate opens by itself
	// after that time, so that a node without a leader serves again.
	Closed bool
	Since  time.Time
	Limit  time.Duration
}

// Cause describes a client, in words that continue "woken by". It is called only for the first one after a pause.
// A client whose Cause is nil keeps a stack awake, but does not wake it.
type Cause func() string

// A Gate stands before one service. A nil Gate is always open, and counts nothing. It is safe for concurrent use.
type Gate struct {
	set     *Set
	service string

	mu      sync.Mutex
	spec    Spec
	opened  chan struct{} // nil while the gate is open; closed when it opens
	queue   queue
	clients int         // also those that wait
	left    time.Time   // when the last one left
	use     *use        // as in the set's report; nil if it is not there
	idle    *time.Timer // runs until the next change of use
}

// Enter counts a client until Leave is called, and reports whether the gate is open. If it is not, the client has to
// Wait.
func (g *Gate) Enter(cause Cause) (open bool) {
	if g == nil {
		return true
	}
	g.mu.Lock()
	defer g.mu.Unlock()

	g.clients++
	g.reportLocked(cause)
	return g.opened == nil
}

// IsOpen reports whether a client would pass now. It counts nothing.
func (g *Gate) IsOpen() bool {
	if g == nil {
		return true
	}
	g.mu.Lock()
	defer g.mu.Unlock()

	return g.opened == nil
}

// Leave ends what Enter has begun.
func (g *Gate) Leave() {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()

	g.clients--
	if g.clients > 0 {
		return
	}
	g.left = time.Now()
	if g.use != nil && g.idle == nil {
		g.idle = time.AfterFunc(min(Linger, g.spec.Idle), g.checkIdle)
	}
}

// reportLocked reports a client, unless the set already has one.
func (g *Gate) reportLocked(cause Cause) {
	isNews := g.use == nil || g.use.isIdle() || (g.use.cause == "" && cause != nil)
	if !isNews || g.spec.Idle == 0 {
		return
	}

	g.stopTimerLocked()
	g.use = &use{}
	if cause != nil {
		g.use.cause = cause()
	}
	g.set.report(g, *g.use)
}

// checkIdle reports that the service is idle, and later withdraws the report. Clients that come and go without a pause
// do not move the timer.
func (g *Gate) checkIdle() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.checkIdleLocked()
}

func (g *Gate) checkIdleLocked() {
	g.stopTimerLocked()
	if g.use == nil || (g.clients > 0 && g.spec.Idle > 0) {
		return // Leave starts the timer again
	}

	switch pause, linger := time.Since(g.left), min(Linger, g.spec.Idle); {
	case pause < linger:
		g.idle = time.AfterFunc(linger-pause, g.checkIdle)
	case pause < g.spec.Idle && !g.spec.isAsleep():
		g.idle = time.AfterFunc(g.spec.Idle-pause, g.checkIdle)
		g.use = &use{idleSince: g.left}
		g.set.report(g, *g.use)
	default:
		g.use = nil
		g.set.withdraw(g)
	}
}

func (g *Gate) stopTimerLocked() {
	if g.idle != nil {
		g.idle.Stop()
		g.idle = nil
	}
}

// follow takes a new spec, and closes the gate if that says so. It does not open the gate.
func (g *Gate) follow(spec Spec) {
	g.mu.Lock()
	defer g.mu.Unlock()

	last := g.spec
	g.spec = spec
	if spec.Idle != last.Idle || spec.isAsleep() != last.isAsleep() {
		g.checkIdleLocked()
		if g.clients > 0 {
			g.reportLocked(nil)
		}
	}

	if !spec.Closed || spec.closesLike(last) {
		return
	}
	if g.opened == nil {
		g.opened = make(chan struct{})
	}
	if spec.Limit > 0 {
		time.AfterFunc(spec.Limit, func() { g.openIf(spec.closesLike) })
	}
}

func (s Spec) isAsleep() bool { return s.Closed && s.Limit == 0 }

// closesLike reports whether both specs describe the same closure.
func (s Spec) closesLike(other Spec) bool {
	return s.Closed && other.Closed && s.Since.Equal(other.Since) && s.Limit == other.Limit
}

// openIf opens the gate if its present spec meets a condition.
func (g *Gate) openIf(condition func(Spec) bool) {
	g.mu.Lock()
	defer g.mu.Unlock()

	if g.opened != nil && condition(g.spec) {
		close(g.opened)
		g.opened = nil
	}
}
