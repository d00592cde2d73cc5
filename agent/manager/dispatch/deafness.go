package dispatch

import (
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/lag"
)

// Time in which the leader cannot listen counts against no node. It cannot listen while it does not run, while its
// machine lacks its address, and probably while too many nodes are silent or lose packets at once.
//
// The leader adds the time in which it did not run to all deadlines. While it lacks its address, or all of several
// other nodes lose packets or are silent without having closed their connections, it marks no node as down. That lasts
// for at most 30 s, or for two timeouts if a quarter of many nodes are silent. A leader that is short of processor
// time waits about two minutes if it misses more than one node.

const (
	// tick is how often a leader checks whether it runs; a delay below usualDelay does not count. While all heartbeats
	// arrive on time, leaders and nodes check only every calmTick.
	tick       = 100 * time.Millisecond
	calmTick   = 500 * time.Millisecond
	usualDelay = 10 * time.Millisecond
	// maxDeafness limits how long a leader that runs takes silence for its own fault: the nodes may really be lost.
	maxDeafness = 30 * time.Second
	// manyNodes: with this many nodes, a silent quarter suggests that the leader is behind with their messages.
	manyNodes = 16
	// A leader is starved if it has lost more than starvedShare of its recent time. That excuses a node's silence for
	// maxStarvation.
	starvedShare  = 0.5
	maxStarvation = 2 * time.Minute
)

// hearing is what a leader knows about its own ability to listen.
type hearing struct {
	// checked is when excuseSilence last ran. It stays zero, which turns the check for pauses off, unless the clock is
	// the machine's: the clocks of tests jump.
	checked time.Time
	// pause is the time from then to the next check.
	pause time.Duration
	// doubted is when the leader began to suspect that the silence is its own fault; zero while it does not.
	doubted time.Time
	// losses is by node ID. It is kept only while there are few nodes.
	losses map[string]loss
	lag    *lag.Meter
}

// loss describes the retransmissions to a node.
type loss struct {
	remote string
	count  uint32
	// last are the times of the last two, the later one first.
	last [2]time.Time
}

// lossy reports whether packets to a node have been lost repeatedly in the last seconds.
func (t *term) lossy(id, remote string, now time.Time) bool {
	if t.cfg.Retransmitted == nil || len(t.deadlines) > manyNodes {
		return false
	}
	l, count := t.hearing.losses[id], t.cfg.Retransmitted(id, remote)
	if l.remote != remote {
		l.remote, l.count = remote, 0
	}
	for range min(2, count-min(count, l.count)) {
		l.last = [2]time.Time{now, l.last[0]}
	}
	l.count = count
	t.hearing.losses[id] = l
	return now.Sub(l.last[1]) < 2*t.cfg.Timeout
}

// excuseSilence postpones the nodes' deadlines by the time in which the leader could not listen. now must be the time
// that the deadlines are compared with next, so that no pause of the process falls between the two steps. The caller
// holds mu.
func (t *term) excuseSilence(now time.Time, addrLost bool) {
	h := &t.hearing
	var late time.Duration
	var least time.Time
	if !h.checked.IsZero() {
		late, h.checked = now.Sub(h.checked)-h.pause, now
	}
	unobserved := max(0, h.pause-tick) // the process may have stopped that much earlier
	if late <= usualDelay {
		late = 0
	} else if late+unobserved > t.cfg.Timeout-t.cfg.Period { // the nodes may have given up their sessions
		least = now.Add(gracePeriods * t.period())
	}
	patience := t.doubt(now, addrLost)
	if patience == 0 {
		h.doubted = time.Time{}
	} else {
		if h.doubted.IsZero() {
			h.doubted = now
		}
		// After a long time without a session, a node may take several seconds for its next attempt.
		if end := now.Add(min(maxBusyTimeouts*t.cfg.Timeout, h.doubted.Add(patience).Sub(now))); end.After(least) {
			least = end
		}
	}
	for id, at := range t.deadlines {
		at = at.Add(late)
		if at.Before(least) {
			at = least
		}
		t.deadlines[id] = at
	}
	h.pause = tick
	if late == 0 && patience == 0 && t.hearsAll(now) {
		h.pause = calmPause(t.cfg.Period, tick)
	}
}

// hearsAll reports whether no node's heartbeat is overdue. The caller holds mu.
func (t *term) hearsAll(now time.Time) bool {
	for id := range t.deadlines {
		if now.Sub(t.lastHeard(id)) > t.period()+tick {
			return false
		}
	}
	return true
}

// calmPause returns the time until the next check while heartbeats of that period arrive on time. usual is the time
// otherwise.
func calmPause(period, usual time.Duration) time.Duration {
	if period < calmTick {
		return usual
	}
	return max(usual, ctxtime.UntilAligned(calmTick))
}

// doubt returns how long the leader may blame itself for the present silence, or 0. Nodes that closed their connections
// do not count. Neither does a single silent node, which cannot be told from a node that has died.
func (t *term) doubt(now time.Time, addrLost bool) time.Duration {
	var others, silent, heard int // heard: neither silent nor losing packets
	for id := range t.deadlines {
		last, known := t.lastContact[id]
		if !known || id == t.cfg.NodeID {
			continue
		}
		lossy := t.lossy(id, last.remote, now)
		if last.closed && !lossy {
			continue
		}
		others++
		if !last.at.IsZero() && now.Sub(last.at) >= 2*t.period() {
			silent++
		} else if !lossy {
			heard++
		}
	}
	switch {
	case addrLost, others > 1 && silent > 0 && heard == 0:
		return maxDeafness
	case others >= manyNodes && 4*silent > others:
		return 2 * t.stretch.of(t.cfg.Timeout)
	}
	return 0
}

// excuseStarvation gives silent nodes more time while the leader is short of processor time, if it misses several of
// them. Unlike in doubt, nodes without a session count: they give up a leader that answers too slowly. The caller holds
// mu.
func (t *term) excuseStarvation(now time.Time) {
	if t.hearing.lag.Share(now.Add(-MaxSilence), now) <= starvedShare {
		return
	}
	var missed []string
	for id := range t.deadlines {
		silence := now.Sub(t.lastHeard(id))
		if silence >= 2*t.period() && silence < maxStarvation {
			missed = append(missed, id)
		}
	}
	if len(missed) < 2 {
		return
	}
	for _, id := range missed {
		t.postpone(id, now.Add(maxBusyTimeouts*t.cfg.Timeout))
	}
}
