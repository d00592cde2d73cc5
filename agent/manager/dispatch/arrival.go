package dispatch

import "time"

// A new leader has heard from no node yet, so their silence means little. It gives them gracePeriods for their first
// session, and waits longer while other nodes are still arriving, or while a node shows in another way that it is
// alive.

// arrivalTime limits that wait. A node that is alive, but cannot open a session, cannot be given work either.
const arrivalTime = time.Minute

// extendAwaited extends the expired deadline of a node that may be on its way to its first session of this term, and
// reports whether it did. The caller holds mu.
func (t *term) extendAwaited(id string, now time.Time) bool {
	_, hasArrived := t.lastContact[id]
	if hasArrived || now.Sub(t.began) >= arrivalTime {
		return false
	}
	othersArrive := now.Sub(t.lastArrival) < t.stretch.of(t.cfg.Timeout)
	isAlive := t.cfg.Alive != nil && t.cfg.Alive(id)
	if !othersArrive && !isAlive {
		return false
	}
	t.deadlines[id] = now.Add(t.cfg.Period)
	return true
}

// noteAttempt extends the deadline of a node that has asked for a session. A starved node may be heard only in such
// attempts, which it gives up before it has sent its facts. They count for arrivalTime after its last message.
func (t *term) noteAttempt(id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.cfg.Clock.Now()
	if now.Sub(t.lastHeard(id)) < arrivalTime {
		t.postpone(id, now.Add(maxBusyTimeouts*t.cfg.Timeout))
	}
}
