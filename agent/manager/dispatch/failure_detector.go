package dispatch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// The end of a connection means nothing: a node is down when it has been silent for 2.5 s, and may come back before
// that. A silent node whose machine still acknowledges TCP segments gets 10 s. It is short of processor time rather
// than dead, its tasks are running, and starting them elsewhere at once would make the shortage worse. A new leader
// waits for the nodes to arrive (arrival.go). A node that was itself late does not blame the leader.

// The failure detector: each node that is not down has a deadline, which each of its messages extends.
const (
	// DefaultPeriod is the time between two heartbeats, in each direction. Large swarms stretch it (heartbeat.go).
	DefaultPeriod = 750 * time.Millisecond
	// DefaultTimeout is how long a node may be silent before it counts as down, and how long nodes wait for a silent
	// manager. avoidFor in netstack/publish_pick.go must be longer. Where a stretched timeout exceeds it, a dead node
	// is merely tried once more.
	DefaultTimeout = 2500 * time.Millisecond
	// MaxSilence is how long a node may be silent while its machine still acknowledges what it is sent.
	MaxSilence = maxBusyTimeouts * DefaultTimeout
	// maxBusyTimeouts is MaxSilence as a multiple of the timeout.
	maxBusyTimeouts = 4
	// gracePeriods is how many periods a new leader gives all nodes for their first session.
	gracePeriods = 6
	// maxAbsence limits the time that a node can ask for when it is upgraded.
	maxAbsence = 5 * time.Minute
	// joinGrace is how long a new node may take for its first session.
	joinGrace = time.Minute
)

// addDeadline gives a node a deadline after grace, if it is not down and has none yet.
func (t *term) addDeadline(n *state.Node, grace time.Duration) {
	if n.Status.State == swarm.NodeStateDown {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, ok := t.deadlines[n.ID]; !ok {
		t.deadlines[n.ID] = t.cfg.Clock.Now().Add(grace)
	}
}

// dropDeadline removes the deadline of a node that is down, unless the node has come back. Commits are observed with a
// delay, so an earlier one may have given the node a deadline after it was marked as down.
func (t *term) dropDeadline(node string) {
	n := t.cfg.Store.View().Node(node)
	isDown := n != nil && n.Status.State == swarm.NodeStateDown
	t.mu.Lock()
	defer t.mu.Unlock()
	if isDown && t.sessions[node] == nil {
		delete(t.deadlines, node)
	}
}

// extendDeadline gives a node a new deadline after a message in session s.
func (t *term) extendDeadline(s *session) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.sessions[s.node] == s {
		now := t.cfg.Clock.Now()
		t.deadlines[s.node] = now.Add(t.timeout())
		t.lastContact[s.node] = contact{at: now, remote: s.remote}
	}
}

// postpone moves a node's deadline, if it has an earlier one. The caller holds mu.
func (t *term) postpone(node string, until time.Time) {
	if deadline, has := t.deadlines[node]; has && deadline.Before(until) {
		t.deadlines[node] = until
	}
}

// lastHeard returns the time of the last message in a node's latest session, or else when the term began. The caller
// holds mu.
func (t *term) lastHeard(node string) time.Time { return cmp.Or(t.lastContact[node].at, t.began) }

// noteStop gives a node whose process shuts down cleanly time to come back: it may restart for an upgrade, and its
// tasks continue. A node that stops its tasks, too, gets no extra time. absence is the time that it asks for.
func (t *term) noteStop(s *session, absence time.Duration) {
	s.mu.Lock()
	leaving := s.facts.Leaving && s.facts.EngineError == ""
	s.mu.Unlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.sessions[s.node] != s {
		return
	}
	t.stopped[s.node] = struct{}{}
	if !leaving {
		wait := max(t.timeout(), maxBusyTimeouts*t.cfg.Timeout, min(absence, maxAbsence))
		t.deadlines[s.node] = t.cfg.Clock.Now().Add(wait)
	}
}

// crashed reports whether a node's silence counts as a failure of its own, for the detection of flapping nodes: its
// process did not shut down cleanly, and it had a session in this term. A node without such a session may have failed
// together with the previous leader, or been that leader.
func (t *term) crashed(node string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, stopped := t.stopped[node]
	_, hadSession := t.lastContact[node]
	return hadSession && !stopped
}

// watchDeadlines marks nodes as down after their deadline. Deadlines are only postponed, and a new deadline is at least
// one timeout away, so the loop needs waking only when the timeout changes.
func (t *term) watchDeadlines(ctx context.Context) error {
	if t.cfg.Clock == (systemClock{}) {
		t.hearing.checked = time.Now()
	}
	for {
		fired, stop := t.cfg.Clock.Timer(t.nextDeadline())
		select {
		case <-ctx.Done():
			stop()
			return nil
		case <-t.newHeartbeat:
			stop()
			continue
		case <-fired:
		}
		if err := t.expire(ctx); err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return err
		}
	}
}

func (t *term) nextDeadline() time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	next := t.cfg.Clock.Now().Add(t.timeout())
	if checked := t.hearing.checked; !checked.IsZero() {
		next = checked.Add(t.hearing.pause)
	}
	for _, at := range t.deadlines {
		if at.Before(next) {
			next = at
		}
	}
	return next
}

// expire marks all silent nodes as down.
func (t *term) expire(ctx context.Context) error {
	silent := t.removeSilent()
	for len(silent) > 0 {
		n := min(len(silent), maxOps)
		if err := t.markDown(ctx, silent[:n]); err != nil {
			return err
		}
		silent = silent[n:]
	}
	return nil
}

// removeSilent returns the nodes whose deadline has passed, and ends their sessions.
func (t *term) removeSilent() []string {
	var nodes []string
	var dead []*session
	lost := t.cfg.AddrLost != nil && t.cfg.AddrLost()
	t.mu.Lock()
	now := t.cfg.Clock.Now()
	t.excuseSilence(now, lost)
	t.excuseStarvation(now)
	for id, at := range t.deadlines {
		if now.Before(at) || t.extendBusy(id, now) || t.extendAwaited(id, now) {
			continue
		}
		nodes = append(nodes, id)
		delete(t.deadlines, id)
		if s := t.sessions[id]; s != nil {
			dead = append(dead, s)
			delete(t.sessions, id)
		}
	}
	t.mu.Unlock()
	for _, s := range dead {
		s.cancel(errSilent)
	}
	return nodes
}

// markDown stores that nodes are down. If a node registers meanwhile, its session marks it as ready again.
func (t *term) markDown(ctx context.Context, nodes []string) error {
	var batch state.Batch
	err := state.Transact(ctx, t.cfg.Store, t.cfg.Proposer.Propose, func(view state.View) (state.Batch, error) {
		batch = state.Batch{Time: t.cfg.Clock.Now()}
		for _, id := range nodes {
			n := view.Node(id)
			if n == nil || n.Status.State == swarm.NodeStateDown || t.session(id) != nil {
				continue
			}
			n = n.Clone()
			n.Status.State = swarm.NodeStateDown
			n.SetMessage(reason.FromError(errSilent))
			n.Down = batch.Time
			if t.crashed(id) {
				n.Downs = append(n.Downs, batch.Time)
				n.Downs = n.Downs[max(0, len(n.Downs)-state.MaxDowns):]
			}
			batch.Ops = append(batch.Ops, state.Op{Action: state.Update, Object: n, Expected: n.Modified})
		}
		return batch, nil
	})
	if errors.Is(err, state.ErrTooLarge) {
		return t.markLargeDown(ctx, nodes)
	}
	if err != nil {
		return fmt.Errorf("mark nodes down: %w", err)
	}

	for _, op := range batch.Ops {
		t.metrics.down.Inc()
		t.log.Warn("node is down", "node", op.Object.Key(), "err", errSilent)
	}
	return nil
}

// setHeartbeat records the heartbeat period of the swarm's spec (swarm update --dispatcher-heartbeat). A shorter one
// also counts for nodes that are silent already.
func (t *term) setHeartbeat(c *state.Cluster) {
	if c == nil {
		return
	}
	period := int64(c.Spec.Dispatcher.HeartbeatPeriod)
	if t.heartbeat.Swap(period) == period {
		return
	}
	latest := t.cfg.Clock.Now().Add(max(t.timeout(), maxBusyTimeouts*t.cfg.Timeout))
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, at := range t.deadlines {
		if at.After(latest) {
			t.deadlines[id] = latest
		}
	}
	wakeup.Send(t.newHeartbeat)
}

// timeout is how long a node may be silent. It grows with the heartbeat period of the swarm's spec, but is never below
// the stretched Config.Timeout, because the spec does not change how often nodes send their heartbeats.
func (t *term) timeout() time.Duration {
	period := min(time.Duration(t.heartbeat.Load()), maxHeartbeat)
	timeout := period.Microseconds() * t.cfg.Timeout.Microseconds() / t.cfg.Period.Microseconds()
	return max(t.stretch.of(t.cfg.Timeout), time.Duration(timeout)*time.Microsecond)
}

// maxHeartbeat limits the period of the spec: after a typing error, nodes would never be down.
const maxHeartbeat = time.Hour

// extendBusy extends the expired deadline of a node that is busy rather than dead, and reports whether it did. There
// are two such cases. The leader is still registering the node, and does not read its messages yet. Or the node's
// machine still acknowledges TCP segments: then the node is short of processor time, its tasks run, and starting them
// elsewhere would make the shortage worse. The caller holds mu.
func (t *term) extendBusy(id string, now time.Time) bool {
	last := t.lastContact[id]
	switch {
	case last.at.IsZero() && t.sessions[id] != nil:
	case t.cfg.Acknowledges == nil, now.Sub(last.at) >= maxBusyTimeouts*t.cfg.Timeout,
		!t.cfg.Acknowledges(id, last.remote, 2*t.period()):
		return false
	}
	t.deadlines[id] = now.Add(t.cfg.Period)
	return true
}
